package podneeds

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"
)

// Share returns what one pod counts against a ResourceQuota, under each name that a quota may use. limits are the
// items of the namespace's LimitRanges, whose defaults only a new pod gets.
func Share(spec *corev1.PodSpec, limits ...corev1.LimitRangeItem) corev1.ResourceList {
	pod := &corev1.Pod{Spec: *spec.DeepCopy()}
	for _, containers := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range containers {
			r := &containers[i].Resources
			r.Requests = withDefaults(r.Requests, r.Limits)
			for _, item := range limits {
				if item.Type == corev1.LimitTypeContainer {
					r.Requests, r.Limits = withDefaults(r.Requests, item.DefaultRequest), withDefaults(r.Limits, item.Default)
				}
			}
		}
	}
	share := corev1.ResourceList{corev1.ResourcePods: resource.MustParse("1"), "count/pods": resource.MustParse("1")}
	for name, amount := range resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{}) {
		share[name], share["requests."+name] = amount, amount
	}
	for name, amount := range resourcehelper.PodLimits(pod, resourcehelper.PodResourcesOptions{}) {
		share["limits."+name] = amount
	}
	return share
}

func withDefaults(list, defaults corev1.ResourceList) corev1.ResourceList {
	if list == nil {
		list = corev1.ResourceList{}
	}
	for name, amount := range defaults {
		if _, set := list[name]; !set {
			list[name] = amount
		}
	}
	return list
}
