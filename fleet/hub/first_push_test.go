package hub_test

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestRefusalOfTheFirstPushEndsWithTheNext(t *testing.T) {
	const refusal = "source debut-a: the hub refused commit"
	f := newTeamFleet(t, "debut")
	defer f.dissolve()
	f.a.commit("a mistake", f.app("points", "b", "points-1"))
	if out, err := f.a.try("push", "hub", "main"); err == nil {
		t.Fatalf("an app in another team's namespace was accepted:\n%s", out)
	}
	eventually(t, "the refusal", func() string {
		if out := f.a.command("status"); !strings.Contains(out, refusal) {
			return "output: " + out
		}
		return ""
	})
	// In a new hub the refusal is all that the fleet's own Source has in its status. A team's Source has a state too.
	checktest.Must(shared.objects.Resource(api.GroupVersion.WithResource("sources")).Patch(t.Context(), "debut-a", types.MergePatchType,
		[]byte(`{"status":{"state":null,"message":null}}`), metav1.PatchOptions{}, "status"))
	f.rollOut("a", "points", "points-1")
	eventually(t, "the end of the refusal", func() string {
		if out := f.a.command("status"); strings.Contains(out, refusal) {
			return out
		}
		return ""
	})
}
