package assignment

import (
	"maps"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestOrigins(t *testing.T) {
	type origins = map[string]wire.Origin
	done := func(n int64) *Rollout { return stored(n, rollout.Done, api.RolloutSpec{}) }
	push := pushed("", stored(3, rollout.Running, api.RolloutSpec{}), done(2), done(1))
	undo := pushed("", stored(2, rollout.Undone, api.RolloutSpec{Undo: ReleaseName(1)}), done(1))
	earlier, third := wire.Origin{Release: ReleaseName(2)}, wire.Origin{Release: ReleaseName(3)}
	for _, row := range []struct {
		name       string
		ledger     *Ledger
		behind     bool
		have, want origins
	}{
		{"a site that keeps up needs none", push, false, origins{"menu": earlier}, nil},
		{"pushes collect", push, true, origins{"menu": earlier}, origins{"menu": earlier, "pos": third, "till": third}},
		{"an undo", undo, false, nil, origins{"pos": {Undo: true}, "till": {Undo: true}}},
		{"an undo of what the site never got", undo, true, nil, origins{"pos": earlier, "till": earlier}},
		{
			"a push after an undo that has not arrived", push, true,
			origins{"pos": {Undo: true}}, origins{"pos": {Release: third.Release, Undo: true}, "till": third},
		},
	} {
		s := &sites.Seat{Site: "oslo", Release: ReleaseName(2), Generation: 7, Accepted: 7, Terms: sites.Terms{Origins: row.have}}
		if row.behind {
			s.Accepted--
		}
		a, ok, err := row.ledger.Advance(s, row.ledger.Active[0], row.ledger.Approved(), nil, time.Now())
		if !ok || err != nil {
			t.Fatalf("%s: %t, %v", row.name, ok, err)
		}
		if !maps.Equal(a.Terms.Origins, row.want) {
			t.Errorf("%s: %v, want %v", row.name, a.Terms.Origins, row.want)
		}
	}
}
