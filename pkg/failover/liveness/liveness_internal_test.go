package liveness

import (
	"maps"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/formation/members"
)

// One Ready Node per server is enough, in any order. The local server is left out under both names.
func TestRenamedServer(t *testing.T) {
	node := func(name, fingerprint string, ready corev1.ConditionStatus) *corev1.Node {
		return &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{members.BoxAnnotation: fingerprint}},
			Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}},
		}
	}
	list := []*corev1.Node{
		node("a", "A", corev1.ConditionTrue), node("a-before", "A", corev1.ConditionTrue),
		node("b", "B", corev1.ConditionTrue), node("b-before", "B", corev1.ConditionUnknown),
		node("c", "C", corev1.ConditionUnknown), node("till", "", corev1.ConditionTrue),
	}
	want := map[string]bool{"B": true, "C": false}
	for range 2 {
		if got := readyServers(list, "a"); !maps.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
		slices.Reverse(list)
	}
}
