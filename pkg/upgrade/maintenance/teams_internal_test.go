package maintenance

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/internal/contract/owner"
)

func TestBudgetOfATeamDoesNotBlockADrain(t *testing.T) {
	for team, want := range map[string]string{"": "a PodDisruptionBudget keeps pod shop/a", "loyalty": "pod shop/a is stopping"} {
		d := site("a n1 ReplicaSet ready", "b n1 ReplicaSet ready")
		namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{owner.TeamLabel: team}}}
		api := fake.NewClientset(&corev1.PodList{Items: d.Pods}, namespace)
		api.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewTooManyRequests("the budget is used up", 0)
		})
		d.api = api
		if waiting, err := d.Step(t.Context(), d.Baseline(), false); err != nil || waiting != want {
			t.Errorf("team %q: waits for %q, want %q: %v", team, waiting, want, err)
		}
	}
}
