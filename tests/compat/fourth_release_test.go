package compat_test

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestTimelineOfTheFourthRelease(t *testing.T) {
	store, err := sites.Open(t.Context(), sites.Config{Path: releasedtest.Open(t, "4ed177bf/rollouts.tar.zst").SiteDatabase()})
	must(t, err)
	defer func() { must(t, store.Close()) }()
	events, _, err := store.Events(t.Context(), "canary-00000", sites.EventQuery{Limit: 1000})
	must(t, err)
	isRollback := func(e wire.Event) bool {
		return e.Kind == "rollback" && e.Text == "halted: rolled back: simulated failure"
	}
	if !slices.ContainsFunc(events, isRollback) {
		t.Errorf("the timeline lacks the rollback: %+v", events)
	}
}
