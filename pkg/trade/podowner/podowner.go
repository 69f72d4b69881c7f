// Package podowner names the workload that a pod belongs to.
package podowner

import (
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Of returns the object that a person manages: the Deployment behind a ReplicaSet, another controller, or the pod.
func Of(pod *corev1.Pod) (kind, name string) {
	controller := metav1.GetControllerOfNoCopy(pod)
	if controller == nil {
		return "Pod", pod.Name
	}
	if hash := pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]; controller.Kind == "ReplicaSet" && hash != "" {
		return "Deployment", strings.TrimSuffix(controller.Name, "-"+hash)
	}
	return controller.Kind, controller.Name
}
