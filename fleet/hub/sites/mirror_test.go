package sites_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestMirrorsAreReadOnlyAndKeepTheirNames(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s, ctx := open(), t.Context()
		put := func(region, name string, phase api.Phase) []string {
			one := site(name)
			one.Status.Phase = phase
			return checktest.Must(s.Mirror(ctx, region, []*api.Site{one}, nil))
		}
		create(t, s, site("own"))
		taken := slices.Concat(put("east", "a", api.PhaseConnected), put("east", "b", api.PhasePending),
			put("west", "a", api.PhaseConnected), put("west", "b", api.PhaseConnected), put("west", "own", api.PhaseConnected))
		if !slices.Equal(taken, []string{"a", "own"}) {
			t.Errorf("names that were taken: %v", taken)
		}
		checktest.Must(s.Mirror(ctx, "west", nil, []string{"a", "own"})) // neither is west's
		for name, want := range map[string]string{"a": "east", "b": "west", "own": ""} {
			if got := sites.RegionOf(checktest.Must(s.Get(ctx, name))); got != want {
				t.Errorf("%s is in region %q, want %q", name, got, want)
			}
		}
		if current := checktest.Must(s.Current(ctx, nil)); len(current) != 1 {
			t.Errorf("%d sites would be rendered for", len(current))
		}
		err := s.Modify(ctx, "a", func(*api.Site) (bool, error) { return true, nil })
		if err == nil || !strings.Contains(err.Error(), "region east") {
			t.Errorf("a change of a mirror: %v", err)
		}
	})
}
