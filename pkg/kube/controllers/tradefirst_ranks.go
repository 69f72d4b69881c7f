package controllers

import (
	"cmp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/pkg/trade/needed"
)

// rank orders the pods that a needed pod may preempt. The lowest goes first.
type rank int

const (
	terminating rank = iota // frees its room soon anyway
	notNeeded
	unlabelled
	spareReplica // of a needed Deployment, which keeps another pod
	protected
)

// stuckAfter is how long after its grace period a terminating pod is still worth waiting for.
const stuckAfter = 30 * time.Second

// occupancy is the pods of the ready nodes.
type occupancy struct {
	assigned    []workloadPod
	nominated   []workloadPod // wait for their victims to terminate
	nodeMissing bool          // a node is down, cordoned or set aside
}

// limitFor returns the highest rank that a needed pod may preempt, and what to say if that makes no room.
//
// A needed workload without a pod has closed the shop, so a wrong choice of victim loses no sale. With a pod the shop
// may be trading, and may depend on any unlabelled workload.
func (o occupancy) limitFor(pod workloadPod) (limit rank, refusal string) {
	sibling := func(p workloadPod) bool {
		return p.workload == pod.workload && p.UID != pod.UID && p.DeletionTimestamp == nil
	}
	switch {
	case !slices.ContainsFunc(o.assigned, sibling) && !slices.ContainsFunc(o.nominated, sibling):
		return spareReplica, "no node has enough pods that may be displaced"
	case o.nodeMissing:
		return notNeeded, "a further replica displaces only pods labelled " + need.Label + "=false"
	}
	return terminating, "a further replica displaces nothing while all nodes work"
}

// victims returns the ranks of the pods up to limit.
func (o occupancy) victims(limit rank, now time.Time) map[types.UID]rank {
	ranks, hasPod := map[types.UID]rank{}, map[workload]bool{}
	for _, pod := range slices.SortedFunc(slices.Values(o.assigned), readyAndOldFirst) {
		if r := pod.rank(hasPod[pod.workload], now); r <= limit {
			ranks[pod.UID] = r
		}
		if pod.DeletionTimestamp == nil {
			hasPod[pod.workload] = true
		}
	}
	return ranks
}

// readyAndOldFirst is a total order, so that two preemptions in a row spare the same pod of a workload.
func readyAndOldFirst(a, b workloadPod) int {
	switch ready := podutil.IsPodReady(a.Pod); {
	case ready == podutil.IsPodReady(b.Pod):
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.UID, b.UID))
	case ready:
		return -1
	}
	return 1
}

func (p workloadPod) rank(spare bool, now time.Time) rank {
	if end := p.DeletionTimestamp; end != nil {
		if ptr.Deref(p.DeletionGracePeriodSeconds, 0) <= needed.VictimGraceSeconds && now.Sub(end.Time) < stuckAfter {
			return terminating
		}
		return protected
	}
	_, static := p.Annotations[corev1.MirrorPodAnnotationKey]
	request, ignored := needed.EvictionRequest(p.Pod, now)
	switch {
	case request != "":
		return terminating
	case ignored, static, strings.HasPrefix(p.Namespace, "kube-"):
		return protected
	case ptr.Deref(p.Spec.Priority, 0) < 0:
		return notNeeded
	case p.Spec.PriorityClassName != "":
		return protected
	case p.need == need.NotNeeded:
		return notNeeded
	case p.workload.kind != "Deployment", needed.HoldsData(p.Pod):
		return protected // perhaps the shop's database, a driver or a migration
	case p.need == need.Unstated:
		return unlabelled
	case spare:
		return spareReplica
	}
	return protected
}
