package sites_test

import (
	"reflect"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestAssignedAppsAreThoseOfTheDesiredState(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s, ctx := open(), t.Context()
		create(t, s, site("a"), site("plain"), site("unassigned"))
		unfit := app("old", "1", nil)
		unfit.Unfit = "needs an upgrade"
		checktest.Must(s.Assign(ctx, []sites.Assignment{
			{Site: "a", Release: "r-1", Apps: []wire.App{
				app("web", "1", map[string]any{"shop": "A"}), unfit, app("pos", "1", map[string]any{"lanes": int64(3)}),
			}},
			{Site: "plain", Release: "r-1", Apps: []wire.App{app("pos", "1", nil)}},
		}))
		wantDigests, wantValues := map[string]map[string]wire.Digest{}, map[string]map[string]map[string]any{}
		for _, site := range []string{"a", "plain"} {
			wantDigests[site], wantValues[site] = map[string]wire.Digest{}, map[string]map[string]any{}
			for _, a := range checktest.Must(s.Desired(ctx, site)).Apps {
				wantDigests[site][a.Name], wantValues[site][a.Name] = a.Bundle, a.Variables
			}
		}
		digests, valuesAt, err := s.AssignedApps(ctx)
		if err != nil || !reflect.DeepEqual(digests, wantDigests) {
			t.Fatal(digests, err)
		}
		for _, site := range []string{"a", "plain", "unassigned"} {
			for _, app := range []string{"old", "pos", "web", "absent"} {
				if got, want := valuesAt(site, app), wantValues[site][app]; !reflect.DeepEqual(got, want) {
					t.Errorf("%s at %s has %v, want %v", app, site, got, want)
				}
			}
		}
	})
}
