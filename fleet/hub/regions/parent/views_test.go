package parent

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/alert"
)

func TestARegionShowsTheProblemsOfItsOwnHub(t *testing.T) {
	r := &region{lastReport: lastReport{Findings: []alert.Finding{
		{Key: alert.Key{Site: "oslo"}, Text: "oslo cannot trade"},
		{Text: "the hub's own backup fails:\nno space left"},
	}}}
	if got := r.hubProblems(); !slices.Equal(got, []string{"the hub's own backup fails: no space left"}) {
		t.Errorf("got %q", got)
	}
}
