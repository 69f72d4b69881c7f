package agent_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// The tests have no kubelet: they say themselves how the pods of a Deployment are.

// runs is an app of one Deployment.
func (s *shop) runs(version string, deadline time.Duration) wire.Bundle {
	labels := map[string]any{"app": "till"}
	b := bundle("pos", agenttest.Namespace(s.name), map[string]any{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": map[string]any{"name": "till", "namespace": s.name},
		"spec": map[string]any{"selector": map[string]any{"matchLabels": labels}, "template": map[string]any{"metadata": map[string]any{"labels": labels},
			"spec": map[string]any{"containers": []any{map[string]any{"name": "till", "image": "till:" + version}}}}}})
	b.Progress = wire.Progress{Deadline: deadline}
	return b
}

// image is what the Deployment runs; empty while there is none.
func (s *shop) image() string {
	d, err := s.api.kube.AppsV1().Deployments(s.name).Get(s.t.Context(), "till", metav1.GetOptions{})
	if err != nil {
		return ""
	}
	return d.Spec.Template.Spec.Containers[0].Image
}

// pods says how many pods of the Deployment are ready, once it has an image.
func (s *shop) pods(image string, ready int) {
	s.t.Helper()
	s.eventually("the Deployment of "+image, func() bool { return s.image() == image })
	deployments := s.api.kube.AppsV1().Deployments(s.name)
	d, err := deployments.Get(s.t.Context(), "till", metav1.GetOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	available := map[int]string{0: "False", 1: "True"}[ready]
	status := fmt.Sprintf(`{"status":{"observedGeneration":%d,"replicas":1,"updatedReplicas":1,"readyReplicas":%d,"availableReplicas":%d,"conditions":[{"type":"Available","status":%q},{"type":"Progressing","status":"True","reason":"NewReplicaSetAvailable"}]}}`,
		d.Generation, ready, ready, available)
	if _, err := deployments.Patch(s.t.Context(), "till", "application/merge-patch+json", []byte(status), metav1.PatchOptions{}, "status"); err != nil {
		s.t.Fatal(err)
	}
}

// A program without a probe counts as well until it ends, half a minute after its start, for want of a database.
func TestGoesBackFromWhatEndsLater(t *testing.T) {
	s := openShop(t, 1)
	first := s.hub.Push(t, s.name, nil, s.runs("1", 5*time.Second))
	s.pods("till:1", 1)
	s.applied(first)
	second := s.hub.Push(t, s.name, nil, s.runs("2", 5*time.Second))
	s.pods("till:2", 1)
	s.applied(second) // the hub is told as soon as ever
	s.pods("till:2", 0)
	s.pods("till:1", 1)
	if st := s.await("pos", wire.StateRolledBack); st.Bundle != first.Apps[0].Bundle {
		t.Errorf("%+v", st)
	}
	// One that stays well until its time is over is the good one, and what happens then is no reason to go back.
	third := s.hub.Push(t, s.name, nil, s.runs("3", 5*time.Second))
	s.pods("till:3", 1)
	s.applied(third)
	<-time.After(7 * time.Second)
	s.pods("till:3", 0)
	s.await("pos", wire.StateDegraded)
	<-time.After(time.Second)
	if got := s.image(); got != "till:3" {
		t.Errorf("runs %s", got)
	}
}

// A slow line is no fault of the release whose image comes by it.
func TestTimeOfAPullDoesNotCount(t *testing.T) {
	s := openShop(t, 1)
	first := s.hub.Push(t, s.name, nil, s.runs("1", time.Second))
	s.pods("till:1", 1)
	s.applied(first)
	if _, err := s.api.kube.CoreV1().ServiceAccounts(s.name).Create(t.Context(), &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	pods := s.api.kube.CoreV1().Pods(s.name)
	pod, err := pods.Create(t.Context(), &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "till-2", Labels: map[string]string{"app": "till"}},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "till", Image: "till:2"}}}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	say := func(reason string) {
		t.Helper()
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReadyToStartContainers, Status: corev1.ConditionTrue}}
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "till", Image: "till:2", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}}}
		if pod, err = pods.UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	say("ContainerCreating")
	s.hub.Push(t, s.name, nil, s.runs("2", 4*time.Second)) // the time before the pull is first seen does count
	s.pods("till:2", 0)
	<-time.After(8 * time.Second)
	if st, _ := s.hub.State(s.name, "pos"); s.image() != "till:2" || st.State != wire.StateProgressing || !strings.Contains(st.Text, "image till:2 is being pulled") {
		t.Errorf("after twice its deadline %s runs, and the site says %+v", s.image(), st)
	}
	say("ErrImagePull")
	s.pods("till:1", 1)
	s.await("pos", wire.StateRolledBack)
}

// What runs is looked after also while the next release waits for another app.
func TestWaitingAppIsLookedAfter(t *testing.T) {
	s := openShop(t, 1)
	base, pos := bundle("base", agenttest.Namespace(s.name)), bundle("pos", agenttest.ConfigMap(s.name, "till", map[string]any{"ok": "yes"}))
	s.applied(s.hub.Push(t, s.name, nil, base, pos))
	base.Health = []wire.HealthRule{{Name: "line", CEL: &wire.CELRule{APIVersion: "v1", Kind: "ConfigMap", Namespace: s.name, Name: "line", Healthy: `object.data.up == "yes"`}}}
	next := bundle("pos", agenttest.ConfigMap(s.name, "till", map[string]any{"ok": "yes, the next"}))
	next.DependsOn = []string{"base"}
	last := s.hub.Push(t, s.name, nil, base, next)
	s.await("pos", wire.StateWaiting)
	maps := s.api.kube.CoreV1().ConfigMaps(s.name)
	lose := func() {
		t.Helper()
		if err := maps.Delete(t.Context(), "till", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	lose()
	s.eventually("the till is there again", func() bool { return s.till() == "yes" })
	s.boxes[0].stop()
	lose()
	s.start(s.boxes[0], 0)
	s.eventually("the till is there again after a start", func() bool { return s.till() == "yes" })
	if st := s.await("pos", wire.StateWaiting); !strings.Contains(st.Text, "waits for base") {
		t.Errorf("says %q", st.Text)
	}
	if _, err := maps.Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "line"}, Data: map[string]string{"up": "yes"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.applied(last)
}

// An app that was renamed in the repository is a new one and one that is gone. What both have stays where it is.
func TestRenamedAppKeepsItsObjects(t *testing.T) {
	s := openShop(t, 1)
	base, till := bundle("base", agenttest.Namespace(s.name)), agenttest.ConfigMap(s.name, "till", map[string]any{"ok": "yes"})
	s.applied(s.hub.Push(t, s.name, nil, base, bundle("pos", till, agenttest.ConfigMap(s.name, "old", nil))))
	was := s.configMap(s.name, "till").UID
	base.Health = []wire.HealthRule{{Name: "line", CEL: &wire.CELRule{APIVersion: "v1", Kind: "ConfigMap", Namespace: s.name, Name: "line", Healthy: `object.data.up == "yes"`}}}
	renamed := bundle("till", till)
	renamed.DependsOn = []string{"base"} // so that the old one is gone first
	last := s.hub.Push(t, s.name, nil, base, renamed)
	s.eventually("what left is deleted", func() bool { return s.configMap(s.name, "old") == nil })
	s.await("till", wire.StateWaiting)
	if cm := s.configMap(s.name, "till"); cm == nil || cm.UID != was {
		t.Fatalf("deleted before the app with the new name has it: %v", cm)
	}
	if _, err := s.api.kube.CoreV1().ConfigMaps(s.name).Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "line"}, Data: map[string]string{"up": "yes"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.applied(last)
	s.eventually("the old name is gone", func() bool { _, has := s.hub.State(s.name, "pos"); return !has })
	if cm := s.configMap(s.name, "till"); cm == nil || cm.UID != was || cm.Labels["fleet.atoll.dev/app"] != "till" {
		t.Errorf("not handed over: %v", cm)
	}
}
