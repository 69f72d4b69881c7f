package trade

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// stuckAt classifies a pod that is not ready by the reasons that the scheduler and the kubelet give.
func stuckAt(pod *corev1.Pod) Stuck {
	if slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Reason == corev1.PodReasonUnschedulable }) {
		return Unschedulable
	}
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		var reason string
		if c.State.Waiting != nil {
			reason = c.State.Waiting.Reason
		}
		last := c.LastTerminationState.Terminated
		switch {
		case strings.Contains(reason, "Image"):
			return ImageMissing
		case reason == "CreateContainerConfigError":
			return ConfigMissing
		case reason == "CreateContainerError" && (last != nil || c.RestartCount > 0):
			return RestartRefused
		case reason == "CreateContainerError", reason == "RunContainerError", reason == "CrashLoopBackOff" && last != nil && last.Reason == "StartError":
			return StartRefused
		case reason == "CrashLoopBackOff", c.State.Terminated != nil && c.State.Terminated.ExitCode != 0 && c.RestartCount > 1:
			return Exits
		}
	}
	ended := func(c corev1.ContainerStatus) bool { return c.State.Terminated != nil }
	if startedInVain(pod) && !slices.ContainsFunc(pod.Status.ContainerStatuses, ended) {
		return Unready
	}
	return 0
}
