package hub_test

import (
	"strings"
	"testing"
)

// The refusal is then all that the Source's status holds.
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
	f.rollOut("a", "points", "points-1")
	eventually(t, "the end of the refusal", func() string {
		if out := f.a.command("status"); strings.Contains(out, refusal) {
			return out
		}
		return ""
	})
}
