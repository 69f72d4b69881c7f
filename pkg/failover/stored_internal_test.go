package failover

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

func TestStoredMarkOfAnUnfitServer(t *testing.T) {
	node := releasedtest.Object[*corev1.Node](t, "993c5ade/site/unfit.json")
	if !unfit.Aside(node) || !unfit.Vacated(node) {
		t.Errorf("the taints %v do not set the server aside and vacate it", node.Spec.Taints)
	}
	releasedtest.Whole(t, []byte(node.Annotations[unfit.Key]), unfit.Of(node))
}
