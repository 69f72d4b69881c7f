package claimstatus

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// localVolume names the claim and its node, so that it counts neither for a copy of the claim nor on another node.
const localVolume = "atoll.dev/local-volume"

func claimOnNode(claim *corev1.PersistentVolumeClaim) string {
	return string(claim.UID) + " " + claim.Annotations["volume.kubernetes.io/selected-node"]
}

// LeaveToNode marks a claim of the default class for a local volume on the node that the scheduler has selected.
func LeaveToNode(claim *corev1.PersistentVolumeClaim) {
	metav1.SetMetaDataAnnotation(&claim.ObjectMeta, localVolume, claimOnNode(claim))
}

// LeftToNode reports whether a claim has that mark.
func LeftToNode(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Annotations[localVolume] == claimOnNode(claim)
}
