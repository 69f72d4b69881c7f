package retire

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredRetiredNodes(t *testing.T) {
	stored := releasedtest.Object[corev1.ConfigMap](t, "806ea0a9/site/retired.json")
	nodes, err := retired.Parse(stored.Data[retired.Key])
	if err != nil || stored.Name != retired.ConfigMap || len(nodes) != 1 || nodes[0].Keys != retired.Destroyed {
		t.Fatalf("the ConfigMap %s has %+v, %v", stored.Name, nodes, err)
	}
	releasedtest.Whole(t, []byte(stored.Data[retired.Key]), nodes)
}
