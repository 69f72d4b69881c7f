package team

import (
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredBounds(t *testing.T) {
	for _, name := range []string{"4ed177bf/site/team-policy.json", "993c5ade/site/team-policy.json"} {
		object := releasedtest.Object[wire.Manifest](t, name)
		team, err := Guarded(object)
		if err != nil || team == nil {
			t.Fatalf("%s guards %+v, %v", name, team, err)
		}
		stored := (&unstructured.Unstructured{Object: object}).GetAnnotations()[AnnotationBounds]
		releasedtest.Whole(t, []byte(stored), bounds{team.Name, team.Spec})
	}
}
