package needed

import (
	"slices"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"
)

// Webhook is an admission webhook that covers pods and fails closed: while its backend is down, pods cannot be replaced.
type Webhook struct {
	Name               string
	Object             string          // the configuration, as kubectl takes it
	Namespace, Service string          // of the backend
	Covers             labels.Selector // namespaces
}

// hook is what validating and mutating webhooks have in common.
type hook struct {
	name       string
	client     admissionv1.WebhookClientConfig
	policy     *admissionv1.FailurePolicyType
	rules      []admissionv1.RuleWithOperations
	namespaces *metav1.LabelSelector
}

func validatingWebhooks(c *admissionv1.ValidatingWebhookConfiguration) (all []Webhook) {
	for _, w := range c.Webhooks {
		h := hook{w.Name, w.ClientConfig, w.FailurePolicy, w.Rules, w.NamespaceSelector}
		all = h.appendIfBlocking(all, "validatingwebhookconfiguration/"+c.Name)
	}
	return all
}

func mutatingWebhooks(c *admissionv1.MutatingWebhookConfiguration) (all []Webhook) {
	for _, w := range c.Webhooks {
		h := hook{w.Name, w.ClientConfig, w.FailurePolicy, w.Rules, w.NamespaceSelector}
		all = h.appendIfBlocking(all, "mutatingwebhookconfiguration/"+c.Name)
	}
	return all
}

func (h hook) appendIfBlocking(all []Webhook, object string) []Webhook {
	service := h.client.Service
	if service == nil || ptr.Deref(h.policy, admissionv1.Fail) != admissionv1.Fail || !slices.ContainsFunc(h.rules, coversPods) {
		return all
	}
	covers, err := metav1.LabelSelectorAsSelector(h.namespaces)
	if h.namespaces == nil || err != nil { // the API server fails closed on a selector that it cannot parse
		covers = labels.Everything()
	}
	return append(all, Webhook{Name: h.name, Object: object, Namespace: service.Namespace, Service: service.Name, Covers: covers})
}

// coversPods reports whether a rule matches a request that the replacement of a pod makes.
func coversPods(r admissionv1.RuleWithOperations) bool {
	return containsAny(r.APIGroups, "", "*") && ptr.Deref(r.Scope, admissionv1.AllScopes) != admissionv1.ClusterScope &&
		containsAny(r.Resources, "pods", "pods/*", "pods/binding", "pods/status", "*", "*/*", "*/status") &&
		containsAny(r.Operations, admissionv1.OperationAll, admissionv1.Create, admissionv1.Update, admissionv1.Delete)
}

func containsAny[T comparable](list []T, wanted ...T) bool {
	return slices.ContainsFunc(list, func(item T) bool { return slices.Contains(wanted, item) })
}
