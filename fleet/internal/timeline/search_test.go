package timeline_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

func TestAppsThroughASearch(t *testing.T) {
	var s timeline.Snapshot
	see := func(state wire.State, runs, wanted wire.Digest) []wire.Event {
		out := map[string]timeline.TakenBack{}
		if runs != wanted {
			out["pos"] = timeline.TakenBack{To: runs, Reason: "no sale"}
		}
		apps := []wire.AppStatus{{Name: "pos", State: state, Bundle: runs, Wanted: wanted}}
		events := s.SeeApps(apps, &wire.Desired{Release: "r"}, nil, time.Now())
		return append(events, s.SeeSearch(out, "r", time.Now())...)
	}
	const changing, taken = wire.StateProgressing, "app pos is taken back: no sale"
	want(t, see(wire.StateHealthy, "c", "c"), "release r: updated pos")
	want(t, see(changing, "b", "c"), taken)
	want(t, see(changing, "b", "c"))
	want(t, see(changing, "a", "c"), "app pos stays taken back, with another earlier release")
	want(t, see(wire.StatePending, "c", "c"), "app pos is put back")
	want(t, see(changing, "b", "c"), taken)
	want(t, see(wire.StateRolledBack, "b", "c"), "rollback pos: rolled back")
	want(t, see(changing, "c", "c"), "app pos is tried again")
	want(t, see(changing, "b", "c"), taken)
	want(t, see(changing, "d", "d"), "release r: updated pos") // a correction
	want(t, see(changing, "", ""), "release r: removed pos")
	want(t, see(changing, "d", ""), "app the removal of pos is taken back: no sale")
	want(t, see(changing, "", ""), "app the removal of pos is put back")
}
