package controllers

import (
	"errors"
	"testing"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/pkg/trade/needed"
)

func backend(p *corev1.Pod) { p.Labels["app"] = "policy" }

// policyWebhook is a fail-closed webhook for all requests on pods, and its Service.
func policyWebhook() []runtime.Object {
	meta := metav1.ObjectMeta{Namespace: "shop", Name: "policy"}
	return []runtime.Object{
		&corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{Selector: map[string]string{"app": "policy"}}},
		&admissionv1.ValidatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: "policy"}, Webhooks: []admissionv1.ValidatingWebhook{{
			ClientConfig: admissionv1.WebhookClientConfig{Service: &admissionv1.ServiceReference{Namespace: "shop", Name: "policy"}},
			Rules: []admissionv1.RuleWithOperations{{
				Operations: []admissionv1.OperationType{"*"}, Rule: admissionv1.Rule{APIGroups: []string{""}, Resources: []string{"pods"}},
			}},
		}}},
	}
}

func TestAVictimThatCannotBeDeletedWithoutTheWebhookIsEvicted(t *testing.T) {
	down := apierrors.NewInternalError(errors.New(`failed calling webhook "policy": no endpoints available`))
	denied := apierrors.NewForbidden(corev1.Resource("pods"), "web", errors.New(`admission webhook "policy" denied the request`))
	if webhookUnreachable(denied) || webhookUnreachable(apierrors.NewInternalError(errors.New("etcdserver: no leader"))) || webhookUnreachable(nil) {
		t.Error("only a webhook that gives no answer may lead to an eviction")
	}
	simulate(t, func(t *testing.T) {
		client := fakeSite("", append(policyWebhook(), replica("policy", "", backend), replica("web", "n2"), replica("menu", "n3"))...)
		client.PrependReactor("delete", "pods", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, down })
		displaced(startScheduler(t, client))
		pods, err := client.CoreV1().Pods("shop").List(t.Context(), metav1.ListOptions{})
		must(t, err)
		evicted := 0
		for i := range pods.Items {
			if message, _ := needed.EvictionRequest(&pods.Items[i], time.Now()); message != "" {
				evicted++
			}
		}
		if evicted != 1 {
			t.Errorf("%d evictions requested after several retries, want 1", evicted)
		}
	})
}
