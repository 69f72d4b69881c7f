package verdict

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/trade"
)

// diskOverloads leaves out nodes that are down, which cannot withdraw their reports.
func (m *member) diskOverloads() map[string]string {
	overloads := map[string]string{}
	nodes, _ := m.Core.Nodes().Lister().List(labels.Everything()) // listing a cache does not fail
	for _, node := range nodes {
		if text := node.Annotations[fault.DiskOverload]; text != "" && nodeReady(node) {
			overloads[node.Name] = text
		}
	}
	return overloads
}

// blockingWebhooks returns the fail-closed webhooks for pods whose backend has no ready pod.
func (m *member) blockingWebhooks(pods []corev1.Pod, namespaces []corev1.Namespace) (blocking []trade.Webhook) {
	if m.Needed == nil || !m.Needed.Synced() {
		return nil
	}
	ready := func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue }
	for _, w := range m.Needed.Webhooks() {
		selector, known := m.Needed.Backend(w)
		down := trade.Webhook{Name: w.Name, Object: w.Object, Namespace: w.Namespace, Service: w.Service}
		serves := false
		for i := range pods {
			if pod := &pods[i]; pod.Namespace == w.Namespace && pod.DeletionTimestamp == nil && selector.Matches(labels.Set(pod.Labels)) {
				serves, down.Why = serves || slices.ContainsFunc(pod.Status.Conditions, ready), cmp.Or(down.Why, health.KnownFault(pod))
			}
		}
		if serves || !known {
			continue
		}
		for _, namespace := range namespaces {
			if w.Covers.Matches(labels.Set(namespace.Labels)) {
				down.Namespaces = append(down.Namespaces, namespace.Name)
			}
		}
		blocking = append(blocking, down)
	}
	return blocking
}
