package region

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/access"
)

func TestTheParentLiftsOnlyItsOwnStops(t *testing.T) {
	apply := func(o *api.Rollout, stops ...regionapi.Stop) *api.Rollout {
		r := &regionapi.Rollout{Release: "r-000003", Apps: []string{"till"}, State: api.RolloutRunning}
		return steer(o, r, regionapi.Steering{Stops: stops}, "r-000003", func(r regionapi.Release) bool { return r.Name == "r-000001" })
	}
	hold, undo := regionapi.Stop{Kind: regionapi.Hold}, regionapi.Stop{Kind: regionapi.Undo, To: regionapi.Release{Name: "r-000001"}}
	skipped := regionapi.Stop{Kind: regionapi.Undo, To: regionapi.Release{Name: "r-000002"}}
	other := regionapi.Stop{Kind: regionapi.Hold, Scope: regionapi.Scope{Apps: []string{"menu"}}}
	running, heldHere := &api.Rollout{}, &api.Rollout{Spec: api.RolloutSpec{Hold: true}}
	for name, c := range map[string]struct {
		got  *api.Rollout
		hold bool
		undo string
	}{
		"a hold":                            {apply(running, hold), true, ""},
		"a hold that is lifted":             {apply(apply(running, hold)), false, ""},
		"an undo outranks a hold":           {apply(running, hold, undo), false, "r-000001"},
		"an undo that is lifted":            {apply(apply(running, undo)), false, ""},
		"an undo without a target here":     {apply(running, skipped), true, ""},
		"a hold of another app":             {apply(running, other), false, ""},
		"the region's own hold":             {apply(heldHere), true, ""},
		"the region's hold outlasts a wait": {apply(apply(heldHere, regionapi.Stop{Kind: regionapi.Wait})), true, ""},
	} {
		if c.got.Spec.Hold != c.hold || c.got.Spec.Undo != c.undo {
			t.Errorf("%s: %+v", name, c.got.Spec)
		}
	}
}

func TestTheRegionCapsTheCaller(t *testing.T) {
	header := http.Header{}
	if _, _, err := caller(header, access.Admin); err == nil {
		t.Error("a request without a user is accepted")
	}
	header.Set(regionapi.HeaderUser, "system%3Aadmin")
	header.Set(regionapi.HeaderGrant, "viewer")
	header.Set(regionapi.HeaderClusterRole, "admin")
	name, groups, err := caller(header, access.Operator)
	if err != nil || name != "parent:system:admin" || !slices.Equal(groups, []string{grantGroup(access.Viewer), rbacGroup(access.Operator)}) {
		t.Errorf("%s in %v, %v", name, groups, err)
	}
}

func TestAStoredHoldOfAParentOf04Stays(t *testing.T) {
	apply := func(o *api.Rollout, release string, s regionapi.Steering) *api.Rollout {
		r := &regionapi.Rollout{Release: "r-000002", Apps: []string{"till"}, State: api.RolloutRunning}
		return steer(o, r, s, release, func(regionapi.Release) bool { return true })
	}
	none, hold := regionapi.Steering{}, regionapi.Steering{Stops: []regionapi.Stop{{Kind: regionapi.Hold}}}
	held := apply(&api.Rollout{}, "r-000002", hold)
	held.Annotations[annotationStopAt] = "r-000002"
	for name, c := range map[string]struct {
		got  *api.Rollout
		hold bool
	}{
		"a push without the hold":    {apply(held, "r-000003", none), true},
		"a resume":                   {apply(held, "r-000002", none), false},
		"a resume of the copy":       {apply(apply(held, "r-000003", hold), "r-000003", none), false},
		"a resume of a skipped copy": {apply(held, "r-000004", regionapi.Steering{Resumed: []string{"till"}}), false},
	} {
		if c.got.Spec.Hold != c.hold {
			t.Errorf("%s: %+v", name, c.got.Spec)
		}
	}
}

func TestAParentsRetryIsPassedOnOnce(t *testing.T) {
	o, r := &api.Rollout{}, &regionapi.Rollout{Release: "r-000002", Apps: []string{"till"}}
	o.Annotations = map[string]string{}
	for i, row := range []struct {
		app    string
		at     int64
		passed bool
	}{{"menu", 9, false}, {"till", 5, true}, {"till", 5, false}, {"till", 6, true}} {
		retry := regionapi.Retry{Scope: regionapi.Scope{Apps: []string{row.app}}, At: time.Unix(row.at, 0)}
		if got := takeRetry(o, r, regionapi.Steering{Retries: []regionapi.Retry{retry}}); len(got) > 0 != row.passed {
			t.Errorf("order %d: %v", i, got)
		}
	}
}
