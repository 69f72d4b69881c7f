package maintenance

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/status"
)

func healthySite() (s State) {
	s.Volumes = []volumeapi.Volume{{Namespace: "shop", Claim: "db"}}
	for _, name := range []string{"n1", "n2", "n3"} {
		s.Servers = append(s.Servers, status.Server{Name: name, Role: "voter", State: "alive"})
		s.Nodes = append(s.Nodes, corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
		})
		s.Volumes[0].Copies = append(s.Volumes[0].Copies, volumeapi.Copy{Node: name, State: volumeapi.Current})
	}
	s.Pods = []corev1.Pod{{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "till"}, Spec: corev1.PodSpec{NodeName: "n1"},
		Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}},
	}}
	return s
}

func TestAssess(t *testing.T) {
	budget := func(namespace string, allowed int32) func(*State) {
		return func(s *State) {
			s.Budgets = []policyv1.PodDisruptionBudget{{
				ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "all"}, Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{}},
				Status: policyv1.PodDisruptionBudgetStatus{DisruptionsAllowed: allowed},
			}}
		}
	}
	for name, row := range map[string]struct {
		change func(*State)
		want   string
	}{
		"healthy":                 {func(*State) {}, ""},
		"the node itself is sick": {func(s *State) { s.Servers[0].State, s.Volumes[0].Copies[0].State = "silent", volumeapi.Syncing }, ""},
		"another is silent":       {func(s *State) { s.Servers[2].State = "silent" }, "because n3 does not answer"},
		"a learner does not vote": {func(s *State) { s.Servers[2].Role = "learner" }, "1 of 2 voters"},
		"one server":              {func(s *State) { s.Servers = s.Servers[:1] }, "0 of 1 voters"},
		"nowhere to go":           {func(s *State) { s.Nodes[1].Spec.Unschedulable, s.Nodes[2].Status.Conditions = true, nil }, "no other node"},
		"a copy is syncing":       {func(s *State) { s.Volumes[0].Copies[1].State = volumeapi.Syncing }, "volume shop/db would have 1 of the 2"},
		"a budget forbids":        {budget("shop", 0), "PodDisruptionBudget shop/all"},
		"a budget allows":         {budget("shop", 1), ""},
		"a budget elsewhere":      {budget("other", 0), ""},
	} {
		s := healthySite()
		row.change(&s)
		objections, notes := s.Assess("n1")
		if got := strings.Join(objections, "; "); !strings.Contains(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
		if len(notes) != 1 || !strings.HasPrefix(notes[0], "Pod shop/till runs only on n1") {
			t.Errorf("%s: %q", name, notes)
		}
	}
}
