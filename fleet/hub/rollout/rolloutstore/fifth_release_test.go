package rolloutstore_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutstore"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// The hub works without either record, as it must after an upgrade from 0.4, so their loss would show nowhere else.
func TestChangeAndDefinitionsOfTheFifthRelease(t *testing.T) {
	f := releasedtest.Open(t, "cb6f6711/rollouts.tar.zst")
	var rollouts map[string]api.Rollout
	f.Must(json.Unmarshal(f.Read("rollouts.json"), &rollouts))
	var last api.Rollout
	for name, r := range rollouts {
		if strings.HasSuffix(name, "-halted-last") {
			last = r
		}
	}
	f.Must(assignment.CheckFormat(&last))
	apps := assignment.RemainingApps(&last)
	if !slices.Equal(apps, []string{"halted-last"}) {
		t.Errorf("the rollout has the apps %q", apps)
	}

	rows, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(rows.Close()) }()
	d, err := (&rolloutstore.Store{Sites: rows}).Definitions(t.Context(), last.Spec.Release)
	f.Must(err)
	if d == nil || d.Apps["baking"].Strategy == d.Apps["plain"].Strategy || len(d.Apps["baking"].Bundles) == 0 {
		t.Errorf("the definitions are %+v", d)
	}
}
