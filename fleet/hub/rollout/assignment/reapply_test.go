package assignment

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Release 2 has changed pos and db and stopped the trade. Release 3 corrects pos.
func TestACorrectionWithdrawsStoppedApps(t *testing.T) {
	for name, row := range map[string]struct {
		db       sites.AppState
		approved Bundles
		want     string
	}{
		"changed or removed": {sites.AppState{Bundle: "1", TradeRollback: true}, Bundles{"db": {"1"}}, "r-000001"},
		"new":                {sites.AppState{TradeRollback: true}, nil, "r-000001"},
		"never approved":     {sites.AppState{Bundle: "1", TradeRollback: true}, nil, "r-000002"},
		"rollback: hold":     {sites.AppState{Bundle: "2"}, Bundles{"db": {"1"}}, "r-000002"},
	} {
		fix := stored(3, "", api.RolloutSpec{})
		stopped := stored(2, "", api.RolloutSpec{}, "db")
		stopped.Policy.Hold, row.db.App, row.db.StoppedTrade = true, "db", true
		l := pushed("r-000001", fix, stopped)
		s := &sites.Seat{Release: "r-000002", States: []sites.AppState{row.db, {App: "pos", StoppedTrade: true}}}
		a, _, err := l.Advance(s, fix, l.Approved(), func(string) (Bundles, error) { return row.approved, nil }, time.Now())
		if err != nil || !l.SameContent("db", a.ReleaseOf("db"), row.want) || a.ReleaseOf("pos") != "r-000003" {
			t.Errorf("%s: %+v, %v, want db at %s", name, a, err, row.want)
		}
	}
}

func TestACorrectionWithdrawsNoOtherOwnersApp(t *testing.T) {
	for name, row := range map[string]struct {
		dbTeam, want string
	}{
		"the same team": {"tills", "r-000001"},
		"another team":  {"stock", "r-000002"},
		"the platform":  {"", "r-000002"},
	} {
		fix, stopped := stored(3, "", api.RolloutSpec{}), stored(2, "", api.RolloutSpec{Hold: true}, "db")
		l := pushed("r-000001", fix, stopped)
		fix.Team, stopped.Change.Team = "tills", row.dbTeam
		s := &sites.Seat{Release: "r-000002", States: []sites.AppState{
			{App: "db", StoppedTrade: true, TradeRollback: true}, {App: "pos", StoppedTrade: true, TradeRollback: true},
		}}
		a, _, err := l.Advance(s, fix, l.Approved(), func(string) (Bundles, error) { return nil, nil }, time.Now())
		if err != nil || !l.SameContent("db", a.ReleaseOf("db"), row.want) {
			t.Errorf("%s: %+v, %v, want db at %s", name, a, err, row.want)
		}
	}
}
