package cli

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
)

func TestSteeringNamesTheRolloutOfAnApp(t *testing.T) {
	all := make([]api.Rollout, 3)
	for i, name := range []string{"r-1", "r-2", "r-2-till"} {
		all[i].Name, all[i].Spec.Release, all[i].Status.State = name, name[:3], api.RolloutDone
	}
	all[2].Spec.Apps, all[2].Status.Totals.Sites = []string{"till"}, 1
	got := withOtherRollouts("all sites roll back", "undo", &all[1], all)
	if strings.Contains(got, "roll back") || !strings.Contains(got, "`atoll fleet rollout undo r-2-till`") {
		t.Errorf("the undo of an empty rollout says %q", got)
	}
	if got := withOtherRollouts("done", "undo", &all[2], all); got != "done" {
		t.Errorf("the undo of the app's rollout says %q", got)
	}
	if got := chooseNewest(all); !strings.HasSuffix(got, ": r-2 (Done), r-2-till (Done)") {
		t.Errorf("the remedy is %q", got)
	}
}
