package controllers

import (
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/contract/owner"
)

// replica is a pod that fills a node. Its Deployment is the name up to the dash.
func replica(name, node string, changes ...func(*corev1.Pod)) *corev1.Pod {
	pod := testPod(name, node, "")
	deployment, _, _ := strings.Cut(name, "-")
	pod.Labels, pod.Spec.Volumes = map[string]string{appsv1.DefaultDeploymentUniqueLabelKey: "abc"}, nil
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Name: deployment + "-abc", Controller: new(true)}}
	requesting("2Gi")(pod)
	for _, change := range changes {
		change(pod)
	}
	return pod
}

func requesting(memory string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{"memory": resource.MustParse(memory)}
	}
}

func withClaim(p *corev1.Pod) { p.Spec.Volumes = testPod("", "", "").Spec.Volumes }

func labelled(name, value string) *appsv1.Deployment {
	return &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, Labels: map[string]string{need.Label: value}}}
}

// scheduleShop adds the Deployments till and pay, which are needed, and signage, which is not. Deleted pods keep
// terminating.
func scheduleShop(t *testing.T, objects ...runtime.Object) *fake.Clientset {
	client := fakeSite("", append(objects, labelled("till", "true"), labelled("pay", "true"), labelled("signage", "false"))...)
	client.PrependReactor("delete", "pods", func(action clienttesting.Action) (bool, runtime.Object, error) {
		deletion := action.(clienttesting.DeleteAction)
		object, err := client.Tracker().Get(action.GetResource(), action.GetNamespace(), deletion.GetName())
		if pod, ok := object.(*corev1.Pod); ok && pod.DeletionTimestamp == nil {
			grace := ptr.Deref(deletion.GetDeleteOptions().GracePeriodSeconds, ptr.Deref(pod.Spec.TerminationGracePeriodSeconds, 30))
			pod.DeletionTimestamp = new(metav1.NewTime(time.Now().Add(time.Duration(grace) * time.Second)))
			pod.DeletionGracePeriodSeconds = &grace
			err = client.Tracker().Update(action.GetResource(), pod, pod.Namespace)
		}
		return true, nil, err
	})
	return startScheduler(t, client)
}

// displaced names the deleted pods after several retries.
func displaced(client *fake.Clientset) string {
	// A test that ends during a retry makes upstream log an error, whose rate limit never ends in simulated time.
	time.Sleep(4*retryNeededEvery + time.Second)
	var names []string
	for _, action := range client.Actions() {
		if deletion, ok := action.(clienttesting.DeleteAction); ok {
			names = append(names, deletion.GetName())
		}
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), " ")
}

func TestNeededPodsDisplaceOthers(t *testing.T) {
	type objects = []runtime.Object
	dead, cordoned := testNode("n1"), testNode("n1")
	cordoned.Spec.Unschedulable = true
	dead.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}
	dead.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeUnreachable, Effect: corev1.TaintEffectNoSchedule}}
	team := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "ads", Labels: map[string]string{owner.TeamLabel: "ads"}}}
	guest := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "kube-system--oslo"}}
	neededIn := func(namespace string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Namespace, p.Labels[need.Label] = namespace, "true" }
	}
	ownedBy := func(kind string) func(*corev1.Pod) { return func(p *corev1.Pod) { p.OwnerReferences[0].Kind = kind } }
	withClass := func(p *corev1.Pod) { p.Spec.PriorityClassName = "own" }
	system := func(p *corev1.Pod) { p.Namespace = metav1.NamespaceSystem }
	ready := func(p *corev1.Pod) {
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	}
	till, half := replica("till-1", ""), requesting("1Gi")
	db, signage, web := replica("db", "n2", withClaim), replica("signage", "n3"), replica("web", "n3")
	budget := &policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "none-may-go"}}
	budget.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"budget": "yes"}}
	inBudget := func(p *corev1.Pod) { p.Labels["budget"] = "yes" }
	halfTill := replica("till", "", half)
	for _, row := range []struct {
		name, want string
		objects    objects
	}{
		{"not needed before unlabelled", "signage", objects{till, replica("web", "n2"), signage}},
		{"no more than it takes", "signage", objects{replica("till", "", half), db, replica("web", "n3", half), replica("signage", "n3", half)}},
		{"a budget does not change the order", "signage", objects{budget, halfTill, db, replica("web", "n3", half), replica("signage", "n3", half, inBudget)}},
		{"nor the choice of a node", "signage", objects{budget, till, replica("web", "n2"), replica("signage", "n3", inBudget)}},
		{"a budget decides among equals", "web", objects{budget, halfTill, db, replica("web", "n3", half), replica("menu", "n3", half, inBudget)}},
		{"whichever has the budget", "menu", objects{budget, halfTill, db, replica("web", "n3", half, inBudget), replica("menu", "n3", half)}},
		{"a webhook's backend waits", "web", append(policyWebhook(), replica("policy", "", backend), db, web)},
		{"a webhook's backend stays", "", append(policyWebhook(), till, db, replica("policy", "n3", backend))},
		{"unlabelled", "web", objects{till, db, web}},
		{"the old pod is on a dead node", "web", objects{till, dead, replica("till-0", "n1"), db, web}},
		{"two needed workloads", "signage web", objects{till, replica("pay", ""), replica("web", "n2"), signage}},
		{"two replicas at once", "signage", objects{till, dead, replica("till-2", ""), replica("web", "n2"), signage}},
		{"databases", "", objects{till, db, replica("queue", "n3", ownedBy("StatefulSet"))}},
		{"data that is not needed", "signage", objects{till, db, replica("signage", "n3", withClaim)}},
		{"a Job and a system pod", "", objects{till, replica("job", "n2", ownedBy("Job")), replica("dns", "n3", system)}},
		{"another needed workload", "", objects{till, db, replica("pay", "n3")}},
		{"its spare replica", "pay-1", objects{till, replica("pay-1", "n2"), replica("pay-2", "n3", ready)}},
		{"requests that fit no node", "", objects{replica("till", "", requesting("3Gi")), db, signage}},
		{"a surge", "", objects{till, replica("till-0", "n2"), signage}},
		{"a second replica after a loss", "signage", objects{till, dead, replica("till-0", "n2"), signage}},
		{"a second replica in a drain", "signage", objects{till, cordoned, replica("till-0", "n2"), signage}},
		{"a second replica beside unlabelled pods", "", objects{till, dead, replica("till-0", "n2"), web}},
		{"the till has a class", "", objects{replica("till", "", withClass), db, signage}},
		{"signage has a class", "", objects{till, db, replica("signage", "n3", withClass)}},
		{"an unlabelled pod waits", "", objects{replica("web", ""), db, signage}},
		{"the label is on the pod", "signage", objects{replica("web", "", neededIn("ads")), db, signage}},
		{"a team promotes itself", "", objects{team, replica("web", "", neededIn("ads")), db, signage}},
		{"a guest waits", "", objects{guest, replica("web", "", neededIn("shop--oslo")), db, signage}},
		{"a guest yields", "web", objects{guest, till, db, replica("web", "n3", neededIn("shop--oslo"))}},
	} {
		simulate(t, func(t *testing.T) {
			if got := displaced(scheduleShop(t, row.objects...)); got != row.want {
				t.Errorf("%s: displaced %q, want %q", row.name, got, row.want)
			}
		})
	}
}

func TestALateLabelAndASlowVictim(t *testing.T) {
	simulate(t, func(t *testing.T) {
		slow := func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = new(int64(3600)) }
		client := scheduleShop(t, replica("kiosk", ""), replica("web", "n2"), replica("signage", "n3", slow))
		want := func(victims, node string) {
			t.Helper()
			got := displaced(client)
			kiosk, err := client.CoreV1().Pods("shop").Get(t.Context(), "kiosk", metav1.GetOptions{})
			must(t, err)
			if got != victims || kiosk.Status.NominatedNodeName != node {
				t.Errorf("displaced %q and reserved %q, want %q and %q", got, kiosk.Status.NominatedNodeName, victims, node)
			}
		}
		want("", "")
		must(t, client.Tracker().Add(labelled("kiosk", "true")))
		want("signage", "n3")
		time.Sleep(time.Minute) // signage is stuck
		want("signage web", "n2")
	})
}
