package controllers

import (
	"context"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/klog/v2"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
	"k8s.io/kubernetes/pkg/scheduler/util"

	"github.com/atollhq/atoll/pkg/trade/needed"
)

// webhookUnreachable reports whether a request failed because a webhook gave no answer. A webhook's refusal is final.
// The API server has no reason or cause for this error, only the text.
func webhookUnreachable(err error) bool {
	return apierrors.IsInternalError(err) && strings.Contains(err.Error(), "failed calling webhook") &&
		!strings.Contains(err.Error(), "denied the request")
}

// requestEviction makes room for a webhook's backend when a victim cannot be deleted without a webhook.
func (p *tradeFirst) requestEviction(ctx context.Context, victim, backend *corev1.Pod) error {
	status := victim.Status.DeepCopy()
	message := fmt.Sprintf("Evicted to make room for %s, the backend of an admission webhook without which no pod can be replaced.", klog.KObj(backend))
	changed := podutil.UpdatePodCondition(status, &corev1.PodCondition{
		Type: needed.EvictionRequested, Status: corev1.ConditionTrue, Reason: corev1.PodReasonPreemptionByScheduler, Message: message,
	})
	if !changed {
		return nil
	}
	err := util.PatchPodStatus(ctx, p.handle.ClientSet(), victim.Name, victim.Namespace, &victim.Status, status)
	if err != nil {
		return fmt.Errorf("request the eviction of pod %s: %w", klog.KObj(victim), err)
	}
	return nil
}
