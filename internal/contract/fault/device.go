package fault

import corev1 "k8s.io/api/core/v1"

// DeviceMissing is a condition that a pod has only while the pod waits for a device of a class in the SiteSettings.
const DeviceMissing corev1.PodConditionType = "atoll.dev/DeviceMissing"

// MissingDevice returns the message of the pod's condition DeviceMissing, or "".
func MissingDevice(pod *corev1.Pod) string {
	for _, c := range pod.Status.Conditions {
		if c.Type == DeviceMissing {
			return c.Message
		}
	}
	return ""
}
