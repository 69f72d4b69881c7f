package kubelet

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// The resources of upstream's eviction manager that have no exported name.
const (
	inodes corev1.ResourceName = "inodes"
	pids   corev1.ResourceName = "pids"
)

// leakFactor is how many times as far above its request as any other pod a needed pod is when it is clearly the leak.
const leakFactor = 4

// consumer is a pod's use of the resource that the node is short of.
type consumer struct {
	pod           *corev1.Pod
	spared        bool // needed to trade
	used, request int64
}

func (c consumer) excess() int64 { return c.used - c.request }

// important pods go before others only if they are clearly the leak. A priority says as much as the label.
func (c consumer) important() bool { return c.spared || ptr.Deref(c.pod.Spec.Priority, 0) > 0 }

// findLeak returns the pod that has clearly caused the shortage, or nil. Upstream cannot tell on a disk, because its
// figures for emptyDirs are up to two minutes old.
func findLeak(resource corev1.ResourceName, capacity int64, all []consumer) *consumer {
	// A database without a request may well use a fifth of the memory, but keeps little outside its volume.
	least := capacity / 10
	if resource == corev1.ResourceMemory {
		least = capacity / 4
	}
	all = slices.SortedFunc(slices.Values(all), func(a, b consumer) int { return cmp.Compare(b.excess(), a.excess()) })
	if capacity <= 0 || len(all) == 0 || all[0].excess() < least {
		return nil
	}
	other := slices.IndexFunc(all, func(c consumer) bool { return !c.important() })
	switch {
	case other <= 0, all[0].excess() >= leakFactor*all[other].excess():
		return &all[0]
	case all[other].excess() >= least:
		return &all[other]
	}
	return nil
}

// evictable reports whether upstream may choose a pod: the leak if there is one, and otherwise any pod that is not needed.
// Evicting a needed pod that is not the leak would close the shop and free little.
func (c consumer) evictable(leak *consumer) bool {
	if leak != nil {
		return c.pod == leak.pod
	}
	return !c.spared
}
