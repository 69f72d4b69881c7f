package health

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
)

const annotationProvisioner = "volume.kubernetes.io/storage-provisioner"

func ResizeError(claim *corev1.PersistentVolumeClaim) string {
	return claimstatus.Condition(claim, corev1.PersistentVolumeClaimControllerResizeError).Message
}

// judgeResize keeps a release from passing while its claim's volume has not grown. It does not wait for the file
// system, which grows only when a pod mounts it.
func judgeResize(r cluster.Ref, claim *corev1.PersistentVolumeClaim) Verdict {
	request := claim.Spec.Resources.Requests.Storage()
	switch {
	case !claimstatus.Growing(claim):
	case claimstatus.Refusal(claim) != "":
		return Verdict{wire.StateDegraded, fmt.Sprintf("%s %s", r, claimstatus.Refusal(claim))}
	case claim.Annotations[annotationProvisioner] == volumeapi.DriverName && claim.Status.AllocatedResources.Storage().Cmp(*request) < 0:
		return Verdict{wire.StateProgressing, fmt.Sprintf("%s has not grown to %s yet", r, request)}
	case ResizeError(claim) != "": // another driver's error may pass, or be about an earlier request
		return Verdict{wire.StateProgressing, fmt.Sprintf("%s has not grown to %s: %s", r, request, ResizeError(claim))}
	}
	return Verdict{State: wire.StateHealthy}
}
