package needed

import (
	"time"

	corev1 "k8s.io/api/core/v1"
)

// EvictionRequested is the pod condition with which the scheduler asks a node to evict a victim of preemption.
//
// A webhook that covers deletions deadlocks otherwise: its backend waits for room, and the victim cannot be deleted
// without that backend. The kubelet stops the victim as under memory pressure. The Pod object stays, and its deletion and
// replacement still need the webhook's consent.
const EvictionRequested corev1.PodConditionType = "atoll.dev/EvictionRequested"

// VictimGraceSeconds bounds how long a victim of preemption keeps the shop closed. A team may ask for an hour.
const VictimGraceSeconds = 30

// requestValidFor keeps a node that was down, or ran an older version, from acting after the need has passed.
const requestValidFor = time.Minute

// EvictionRequest returns the message of a pod's current request. If the pod has a request that has expired, its node
// has not acted, and ignored is true.
func EvictionRequest(pod *corev1.Pod, now time.Time) (message string, ignored bool) {
	for _, c := range pod.Status.Conditions {
		if c.Type != EvictionRequested || c.Status != corev1.ConditionTrue {
			continue
		}
		if now.Sub(c.LastTransitionTime.Time) >= requestValidFor {
			return "", true
		}
		return c.Message, false
	}
	return "", false
}
