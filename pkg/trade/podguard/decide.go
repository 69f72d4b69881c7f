package podguard

import (
	"cmp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/pkg/trade/needed"
)

const (
	// leastLoad is the I/O below which a pod cannot be what keeps even a memory card busy for a whole window.
	leastLoad = 16 << 20
	// leastBytesPerSecond tells a saturated disk from one that hangs, for which no pod is to blame.
	leastBytesPerSecond = 512 << 10
)

// sample holds the counters of the disk and of the pods at one time.
type sample struct {
	at    time.Time
	moved int64 // bytes that the disk has read and written
	pods  map[types.UID]podIO
}

type podIO struct {
	issued  int64 // bytes that the pod's processes have read from disks, or written to files
	pending int64 // written, but not on the disk yet
}

// load is a pod's I/O during a window.
type load struct {
	pod   types.UID
	bytes int64
}

// saturating returns the pods that explain why the disk was slow between two samples, the busiest first. The result is
// empty if the disk is slow by itself, or busy with something else, such as an image.
func saturating(from, to sample) []load {
	moved := to.moved - from.moved
	if float64(moved) < leastBytesPerSecond*to.at.Sub(from.at).Seconds() {
		return nil
	}
	var loads []load
	var total int64
	for uid, now := range to.pods {
		// A pod that waits in fsync issues nothing more, so what was pending at the start counts too.
		before := from.pods[uid]
		if bytes := max(before.pending+now.issued-before.issued, now.pending); bytes >= leastLoad {
			loads, total = append(loads, load{uid, bytes}), total+bytes
		}
	}
	if 2*total < moved {
		return nil
	}
	slices.SortFunc(loads, func(a, b load) int { return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.pod, b.pod)) })
	// A modest writer is not to blame beside a far busier one, even if the busier one must be spared.
	busiest := loads[0].bytes
	return slices.DeleteFunc(loads, func(l load) bool { return 4*l.bytes < busiest })
}

// whySpared returns why the guard must not stop a pod, or "". As in preemption, a pod without the label may be one that
// sales depend on, and is stopped only for the sake of a pod that is known to be needed.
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
