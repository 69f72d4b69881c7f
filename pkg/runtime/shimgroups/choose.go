package shimgroups

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/trade/podowner"
)

const (
	// maxPods bounds how many pods the death of one shim restarts.
	maxPods = 8
	// ownShim is the annotation with which a pod opts out.
	ownShim = "atoll.dev/own-shim"
)

// mayShare accepts pods that lose nothing in a restart, and cannot hang on a volume or device.
func mayShare(pod *corev1.Pod) bool {
	kind, _ := podowner.Of(pod)
	own := pod.Annotations[ownShim]
	optedOut := own != "" && own != "false"
	switch {
	case kind != "Deployment" && kind != "DaemonSet", optedOut, strings.HasPrefix(pod.Namespace, "kube-"):
		return false
	case pod.Spec.RuntimeClassName != nil, len(pod.Spec.ResourceClaims) > 0:
		return false
	}
	containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	return !slices.ContainsFunc(pod.Spec.Volumes, mayHoldData) && !slices.ContainsFunc(containers, mayUseDevice)
}

// mayUseDevice takes each resource with a domain for a device. A limit implies a request, which the API server adds.
func mayUseDevice(c corev1.Container) bool {
	for name := range c.Resources.Requests {
		if strings.Contains(string(name), "/") {
			return true
		}
	}
	return c.SecurityContext != nil && ptr.Deref(c.SecurityContext.Privileged, false)
}

func mayHoldData(v corev1.Volume) bool {
	return v.ConfigMap == nil && v.Secret == nil && v.Projected == nil && v.DownwardAPI == nil && v.Image == nil && v.EmptyDir == nil
}

// choose returns a member of the fullest group that pod may join, or nil. Filling the fullest lets the others run empty.
func choose(pod *corev1.Pod, groups map[uint64][]*corev1.Pod, teamOf owner.Teams) (member *corev1.Pod) {
	_, workload := podowner.Of(pod)
	conflicts := func(other *corev1.Pod) bool {
		_, name := podowner.Of(other)
		return (other.Namespace == pod.Namespace && name == workload) || teamOf(other.Namespace) != teamOf(pod.Namespace)
	}
	size := 0
	for _, group := range groups {
		if len(group) > size && len(group) < maxPods && !slices.ContainsFunc(group, conflicts) {
			member, size = group[0], len(group)
		}
	}
	return member
}
