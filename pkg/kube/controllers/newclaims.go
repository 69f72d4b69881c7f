package controllers

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	volumehelpers "k8s.io/component-helpers/storage/volume"
	fwk "k8s.io/kube-scheduler/framework"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// The node of its first pod decides whether a claim of the default class is replicated, so the plugin prefers servers
// for that pod. It only prefers: a pod that fits nowhere else, or asks to be apart from others, may run on an agent.
var _ interface {
	fwk.PreScorePlugin
	fwk.ScorePlugin
} = sharedClaims{}

func (s sharedClaims) PreScore(_ context.Context, _ fwk.CycleState, pod *corev1.Pod, _ []fwk.NodeInfo) *fwk.Status {
	undecided := func(name string) bool {
		claim, err := s.claims.PersistentVolumeClaims(pod.Namespace).Get(name)
		return err == nil && claim.Spec.VolumeName == "" && volumehelpers.GetPersistentVolumeClaimClass(claim) == volumeapi.AutomaticClass
	}
	if !slices.ContainsFunc(claimNames(pod), undecided) {
		return fwk.NewStatus(fwk.Skip)
	}
	return nil
}

func (sharedClaims) Score(_ context.Context, _ fwk.CycleState, _ *corev1.Pod, node fwk.NodeInfo) (int64, *fwk.Status) {
	if _, server := node.Node().Labels["node-role.kubernetes.io/control-plane"]; server {
		return fwk.MaxScore, nil
	}
	return 0, nil
}

func (sharedClaims) ScoreExtensions() fwk.ScoreExtensions { return nil }
