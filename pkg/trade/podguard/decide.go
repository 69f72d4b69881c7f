package podguard

import (
	"maps"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/pkg/trade/needed"
)

const (
	// leastBytesPerSecond is the traffic below which nobody saturates even a memory card: the disk is slow by itself.
	leastBytesPerSecond = 3 << 20
	// lowestLimit lets every pod finish.
	lowestLimit = 1 << 20
)

// rates has bytes per second by pod.
type rates map[types.UID]int64

// saturating returns the pods whose writes explain the traffic of a slow disk. The result is empty if the disk is slow
// by itself, or busy with something else, such as an image.
func saturating(diskRate int64, written rates) rates {
	var total, busiest int64
	for _, rate := range written {
		total, busiest = total+rate, max(busiest, rate)
	}
	if diskRate < leastBytesPerSecond || 2*total < diskRate {
		return nil
	}
	// A modest writer is not to blame beside a far busier one, even if the busier one must be spared.
	pods := maps.Clone(written)
	maps.DeleteFunc(pods, func(_ types.UID, rate int64) bool { return rate < max(busiest/4, lowestLimit) })
	return pods
}

// limits are the pods that are slowed on one disk.
type limits struct {
	pods rates
	// capacity is the most that the disk has moved while it was slow.
	capacity int64
}

// tightened follows a slow flush. It halves all limits, since a pod may submit a gigabyte at once and look idle while
// that trickles to the disk. The newly blamed pods share half of the disk.
func (l limits) tightened(diskRate int64, blamed []types.UID) limits {
	next := limits{pods: rates{}, capacity: max(l.capacity, diskRate)}
	for _, pod := range blamed {
		next.pods[pod] = max(diskRate/2/int64(len(blamed)), lowestLimit)
	}
	for pod, limit := range l.pods {
		next.pods[pod] = max(limit/2, lowestLimit)
	}
	return next
}

// eased follows a second with quick flushes. A limit ends when the disk could not reach it.
func (l limits) eased() limits {
	next := limits{pods: rates{}}
	for pod, limit := range l.pods {
		if limit < 2*l.capacity {
			next.pods[pod], next.capacity = limit+limit/10, l.capacity
		}
	}
	return next
}

// whySpared returns why the guard must not hold a pod back, or "". As in preemption, a pod without the label may be one
// that sales depend on, and is held back only for the sake of a pod that is known to be needed.
func whySpared(pod *corev1.Pod, value need.Value, protectsTrade bool) string {
	_, static := pod.Annotations[corev1.MirrorPodAnnotationKey]
	switch {
	case value == need.Needed:
		return "is needed to trade"
	case static, strings.HasPrefix(pod.Namespace, "kube-"):
		return "is a system pod"
	case ptr.Deref(pod.Spec.Priority, 0) > 0:
		return "has a priority"
	case value == need.NotNeeded, ptr.Deref(pod.Spec.Priority, 0) < 0:
		return ""
	case needed.HoldsData(pod), !protectsTrade:
		return "may be needed to trade"
	}
	return ""
}
