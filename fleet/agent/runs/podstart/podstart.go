// Package podstart finds why a node cannot set up a pod. The pod's status then says only ContainerCreating, and the cause
// is in its events. Workloads, hooks, CronJobs and runs all ask here.
package podstart

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// failures are the reasons of events about volumes, devices and the sandbox. None quotes a container's output.
var failures = []string{
	"FailedMount", "FailedAttachVolume", "FailedMapVolume", "FailedPrepareDynamicResources", "FailedCreatePodSandBox",
	"FailedCreatePodContainer", "NetworkNotReady",
}

// SettingUp reports whether a pod has yet to get its volumes and its network.
func SettingUp(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodPending && !slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReadyToStartContainers && c.Status == corev1.ConditionTrue
	})
}

// Failure returns the newest failure among the events of a pod that is SettingUp, or "".
func Failure(events []corev1.Event) string {
	var failed, pulling corev1.Event
	for _, e := range events {
		switch {
		case slices.Contains(failures, e.Reason) && !e.LastTimestamp.Before(&failed.LastTimestamp):
			failed = e
		case e.Reason == "Pulling" && !e.LastTimestamp.Before(&pulling.LastTimestamp):
			pulling = e
		}
	}
	if pulling.Reason != "" && !pulling.LastTimestamp.Before(&failed.LastTimestamp) {
		return "" // some kubelets update the pod's conditions only after the pull
	}
	return failed.Message
}
