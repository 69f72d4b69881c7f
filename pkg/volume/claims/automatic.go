package claims

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
	"github.com/atollhq/atoll/internal/contract/volume/expendable"
)

func automatic(claim *corev1.PersistentVolumeClaim) bool { return ClassOf(claim) == api.AutomaticClass }

// whyLocal says why a claim of the default class gets a directory on the node of its first pod, or returns "".
func (p *pass) whyLocal(ctx context.Context, claim *corev1.PersistentVolumeClaim) (string, error) {
	node, err := p.Nodes.Get(claim.Annotations[selectedNode])
	if err != nil {
		return "", fmt.Errorf("find the node of the claim's pod: %w", err)
	}
	if !IsServer(node) {
		return "its pod is on an agent", nil
	}
	return expendable.Reader{Core: p.Client.CoreV1(), Apps: p.Client.AppsV1()}.StaysLocal(ctx, claim)
}

// leaveToNode has package localpath provision a claim. Only the leader decides, so no claim gets both kinds of volume.
func (p *pass) leaveToNode(ctx context.Context, claim *corev1.PersistentVolumeClaim, reason string) error {
	claim = claim.DeepCopy()
	claimstatus.LeaveToNode(claim)
	if _, err := p.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, claim, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("ask for a local volume: %w", err)
	}
	p.Events.Eventf(claim, corev1.EventTypeNormal, "LocalVolume", "the claim gets a directory on %s, without copies or backups, because %s",
		claim.Annotations[selectedNode], reason)
	return nil
}
