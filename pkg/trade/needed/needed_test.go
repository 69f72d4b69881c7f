package needed_test

import (
	"testing"
	"testing/synctest"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/trade/needed"
)

// index returns an index of objects, and the function that fills its caches.
func index(t *testing.T, objects ...runtime.Object) (*needed.Index, func()) {
	client := fake.NewClientset(objects...)
	factory := informers.NewSharedInformerFactory(client, 0)
	x := needed.New(client, factory.Core().V1())
	return x, func() {
		factory.StartWithContext(t.Context())
		x.Start(t.Context(), time.Second)
		synctest.Wait()
	}
}

func TestNoUnlabelledPodIsGivenUpBeforeTheWorkloadsAreKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pod := func(name string) *corev1.Pod {
			owners := []metav1.OwnerReference{{Kind: "StatefulSet", Name: name, Controller: new(true)}}
			return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", OwnerReferences: owners}}
		}
		x, fill := index(t, &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db", Labels: map[string]string{need.Label: "true"}}})
		if !x.Spared(pod("db")) || !x.Spared(pod("cache")) {
			t.Error("a pod is not spared while the caches are empty")
		}
		fill()
		if db, cache := x.Spared(pod("db")), x.Spared(pod("cache")); !db || cache {
			t.Errorf("spared: db %t, cache %t", db, cache)
		}
	})
}

func TestTheBackendOfAFailClosedWebhookForPodsIsNeeded(t *testing.T) {
	type setup struct {
		hook      *admissionv1.MutatingWebhook
		pod       *corev1.Pod
		namespace *corev1.Namespace
	}
	for _, row := range []struct {
		name   string
		change func(setup)
		want   need.Value
	}{
		{"the default policy", func(setup) {}, need.Needed},
		{"all resources", func(s setup) { s.hook.Rules[0].Resources = []string{"*"} }, need.Needed},
		{"whatever its label", func(s setup) { s.pod.Labels[need.Label] = "false" }, need.Needed},
		{"fails open", func(s setup) { s.hook.FailurePolicy = new(admissionv1.Ignore) }, need.Unstated},
		{"other resources", func(s setup) { s.hook.Rules[0].Resources = []string{"secrets", "pods/exec"} }, need.Unstated},
		{"another group", func(s setup) { s.hook.Rules[0].APIGroups = []string{"metrics.k8s.io"} }, need.Unstated},
		{"only connections", func(s setup) { s.hook.Rules[0].Operations[0] = admissionv1.Connect }, need.Unstated},
		{"a URL", func(s setup) { s.hook.ClientConfig.Service = nil }, need.Unstated},
		{"a missing Service", func(s setup) { s.hook.ClientConfig.Service.Name = "gone" }, need.Unstated},
		{"another pod", func(s setup) { s.pod.Labels["app"] = "reports" }, need.Unstated},
		{"the same labels elsewhere", func(s setup) { s.pod.Namespace = "ads" }, need.Unstated},
		{"a team's namespace", func(s setup) { s.namespace.Labels = map[string]string{owner.TeamLabel: "ads"} }, need.Unstated},
	} {
		synctest.Test(t, func(t *testing.T) {
			selector := map[string]string{"app": "policy"}
			config := &admissionv1.MutatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: "policy"}, Webhooks: []admissionv1.MutatingWebhook{{
				ClientConfig: admissionv1.WebhookClientConfig{Service: &admissionv1.ServiceReference{Namespace: "policy", Name: "hook"}},
				Rules: []admissionv1.RuleWithOperations{{
					Operations: []admissionv1.OperationType{admissionv1.Create}, Rule: admissionv1.Rule{APIGroups: []string{""}, Resources: []string{"pods"}},
				}},
			}}}
			s := setup{
				&config.Webhooks[0], &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "policy", Labels: map[string]string{"app": "policy"}}},
				&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "policy"}},
			}
			row.change(s)
			service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "policy", Name: "hook"}, Spec: corev1.ServiceSpec{Selector: selector}}
			x, fill := index(t, config, s.namespace, service)
			fill()
			if got := x.Of(s.pod); got != row.want {
				t.Errorf("%s: %v, want %v", row.name, got, row.want)
			}
		})
	}
}
