package trade_test

import (
	"net/netip"
	"strings"
	"testing"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade"
)

func shop() trade.Facts {
	return trade.Facts{
		ExpectedServers: 3, Servers: []trade.Server{{Name: "n1", Working: true}, {Name: "n2", Working: true}, {Name: "n3", Working: true}},
		Apps: []trade.App{
			{Name: "db", Need: trade.Needed, Running: true, Claims: []string{"shop/data"}},
			{Name: "labels", Running: true, Claims: []string{"shop/labels"}},
			{Name: "signs", Need: trade.NotNeeded, Running: true},
			{Name: "till", Need: trade.Needed, Running: true},
		},
		Volumes: []volumeapi.Volume{{Namespace: "shop", Claim: "data", State: volumeapi.Healthy}, {Namespace: "shop", Claim: "labels", State: volumeapi.Healthy}},
		Checks:  []trade.Result{{Name: "sale", Outcome: trade.Passes}},
	}
}

func TestDecide(t *testing.T) {
	type change = func(*trade.Facts)
	fails := func(f *trade.Facts) { f.Checks[0].Outcome, f.Checks[0].Error = trade.Fails, "status 500" }
	noQuorum := func(f *trade.Facts) { f.NoQuorum, f.Servers[0].Working, f.Servers[2].Working = true, false, false }
	noChecks := func(f *trade.Facts) { f.Checks = nil }
	noAPI := func(f *trade.Facts) { f.Unlisted, f.Apps, f.Volumes = "the API does not answer", nil, nil }
	oneDown := func(f *trade.Facts) { f.Servers[1].Working = false }
	oneVoter := func(f *trade.Facts) { f.Servers[1].Learner, f.Servers[2].Learner = true, true }
	twoServers := func(f *trade.Facts) { f.Servers = f.Servers[:2] }
	vip, old, subnet := netip.MustParseAddr("192.0.2.9"), netip.MustParseAddr("192.0.2.8"), netip.MustParsePrefix("198.51.100.0/24")
	moved := func(f *trade.Facts) { f.VirtualIP.Primary, f.VirtualIP.Former = vip, []netip.Addr{old} }
	fault := func(a trade.AddressFault) change {
		return func(f *trade.Facts) { f.VirtualIP.Primary, f.VirtualIP.Faults = vip, []trade.AddressFault{a} }
	}
	contested, outside := fault(trade.AddressFault{Address: vip, Occupant: "02:01", Held: true}), fault(trade.AddressFault{Address: vip, Subnet: subnet})
	onlyLabels := func(f *trade.Facts) { f.Apps = f.Apps[1:3] }
	stopped := func(i int, why string) change {
		return func(f *trade.Facts) { f.Apps[i].Running, f.Apps[i].Why = false, why }
	}
	volume := func(i int, state volumeapi.State) change {
		return func(f *trade.Facts) {
			f.Volumes[i].State, f.Volumes[i].Problem = state, &volumeapi.Problem{Cause: "why"}
		}
	}
	for _, row := range []struct {
		name    string
		changes []change
		state   status.TradeState
		cause   status.TradeCause
		text    string
	}{
		{"all is well", nil, status.CanTrade, "", "its trade check passes"},
		{"without checks", []change{noChecks}, status.CanTrade, "", "no request was tried"},
		{"a ready till refuses sales", []change{fails}, status.CannotTrade, status.CheckFailed, "check sale fails: status 500"},
		{"the database is blamed, not the till", []change{stopped(0, "scaled to 0"), stopped(3, ""), fails},
			status.CannotTrade, status.AppStopped, "db and till are not running: db: scaled to 0"},
		{"a needed app that no check covers", []change{stopped(3, "")}, status.CannotTrade, status.AppStopped, "till is not running"},
		{"an unlabelled app", []change{stopped(1, "")}, status.AtRisk, status.AppStopped, "labels is not running"},
		{"a spare app", []change{stopped(2, "")}, status.CanTrade, "", ""},
		{"the only app", []change{stopped(1, ""), onlyLabels, noChecks}, status.CannotTrade, status.AppStopped, ""},
		{"the only app, and sales succeed", []change{stopped(1, ""), onlyLabels}, status.AtRisk, status.AppStopped, ""},
		{"a check that only reads misses blocked writes", []change{volume(0, volumeapi.Unavailable)},
			status.CannotTrade, status.VolumeUnavailable, "volume shop/data is unavailable: why"},
		{"another app's volume", []change{volume(1, volumeapi.Unavailable)}, status.AtRisk, status.VolumeUnavailable, ""},
		{"a dead server explains a missing copy", []change{oneDown, volume(0, volumeapi.Degraded)},
			status.AtRisk, status.ServersMissing, "2 of 3 servers work: n2 is down; volume shop/data is degraded"},
		{"what stops the trade comes before a risk", []change{oneDown, fails}, status.CannotTrade, status.CheckFailed, "n2 is down"},
		{"one server after a recovery", []change{func(f *trade.Facts) { f.Servers = f.Servers[:1] }},
			status.AtRisk, status.ServersMissing, "1 of 3 servers works: the site lacks 2"},
		{"one server is intended", []change{func(f *trade.Facts) { f.Servers, f.ExpectedServers = f.Servers[:1], 1 }}, status.CanTrade, "", ""},
		{"a replaced server is still listed", []change{func(f *trade.Facts) { f.Servers = append(f.Servers, trade.Server{Name: "old"}) }}, status.CanTrade, "", ""},
		{"no quorum, no sales", []change{noQuorum, stopped(0, ""), fails}, status.CannotTrade, status.NoQuorum, "no quorum: only n2 runs"},
		{"no quorum, but sales", []change{noQuorum}, status.AtRisk, status.NoQuorum, ""},
		{"no quorum and no API", []change{noQuorum, noAPI}, status.TradeUnknown, status.NoQuorum, ""},
		{"three servers, one voter", []change{oneVoter}, status.AtRisk, status.TooFewVoters, "only n1 votes"},
		{"two servers", []change{oneVoter, twoServers}, status.AtRisk, status.TooFewVoters, "only n1 votes"},
		{"two servers are intended", []change{oneVoter, twoServers, func(f *trade.Facts) { f.ExpectedServers = 2 }}, status.CanTrade, "", ""},
		{"a fourth server", []change{func(f *trade.Facts) {
			f.Servers = append(f.Servers, trade.Server{Name: "n4", Working: true, Learner: true})
		}},
			status.CanTrade, "", ""},
		{"the only voter is down", []change{oneVoter, fails, func(f *trade.Facts) { f.NoQuorum, f.Servers[0].Working = true, false }},
			status.CannotTrade, status.NoQuorum, "no quorum: n1 is down, and only n1 votes"},
		{"an election", []change{func(f *trade.Facts) { f.NoQuorum = true }}, status.AtRisk, status.NoQuorum, "agree on no leader"},
		{"a former address", []change{moved}, status.AtRisk, status.VirtualIPRetained, "now 192.0.2.9, and the site still answers on 192.0.2.8"},
		{"a former address explains no failure", []change{moved, fails}, status.CannotTrade, status.CheckFailed, ""},
		{"a former address is taken", []change{moved, fault(trade.AddressFault{Address: old, Occupant: "02:01"})}, status.AtRisk, status.VirtualIPConflict, ""},
		{"a printer answers too", []change{contested}, status.AtRisk, status.VirtualIPConflict, "02:01, uses the virtual IP 192.0.2.9"},
		{"the printer is blamed, not the app", []change{contested, fails}, status.CannotTrade, status.VirtualIPConflict, ""},
		{"only the printer answers", []change{noChecks, fault(trade.AddressFault{Address: vip, Occupant: "02:01"})}, status.CannotTrade, status.VirtualIPConflict, ""},
		{"another subnet, and the holder's own check", []change{outside, func(f *trade.Facts) { f.Checks[0].Local = true }},
			status.CannotTrade, status.VirtualIPOutsideSubnet, "198.51.100.0/24"},
		{"another subnet that is routed", []change{outside}, status.AtRisk, status.VirtualIPOutsideSubnet, ""},
		{"no backups", []change{func(f *trade.Facts) { f.Unsaved = []string{"shop/ledger"} }}, status.AtRisk, status.NoBackups, "shop/ledger"},
		{"local data", []change{func(f *trade.Facts) { f.Local = []string{"shop/ledger"} }}, status.AtRisk, status.LocalData, "shop/ledger"},
		{"a migration that stops no sale", []change{func(f *trade.Facts) { f.MigratingOn = "n1" }}, status.CanTrade, "", ""},
		{"a migration that stops the sales", []change{func(f *trade.Facts) { f.MigratingOn, f.Checks[0].Outcome = "n1", trade.Fails }},
			status.CannotTrade, status.VolumeMigrating, "n1 moves"},
		{"backups", []change{func(f *trade.Facts) { f.Backups = &volumeapi.Problem{Cause: "overdue"} }}, status.AtRisk, status.BackupFailing, "overdue"},
		{"an unsteady check", []change{func(f *trade.Facts) { f.Checks[0].Outcome = trade.Unsteady }}, status.AtRisk, status.CheckUnsteady, ""},
		{"an untried check", []change{func(f *trade.Facts) { f.Checks[0].Outcome = trade.Untried }}, status.TradeUnknown, status.NotAssessed, ""},
		{"no API", []change{noAPI}, status.TradeUnknown, status.NotAssessed, "the API does not answer"},
		{"no API, no sales", []change{noAPI, fails}, status.CannotTrade, status.CheckFailed, ""},
		{"no apps", []change{noChecks, func(f *trade.Facts) { f.Apps = nil }}, status.TradeUnknown, status.NoApps, ""},
	} {
		f := shop()
		for _, apply := range row.changes {
			apply(&f)
		}
		v := trade.Decide(f)
		if v.State != row.state || v.Cause().Cause != row.cause || !strings.Contains(v.Text(), row.text) {
			t.Errorf("%s: %s, %s: %s", row.name, v.State, v.Cause().Cause, v.Text())
		}
		if v.State != status.CanTrade && row.cause != status.NoApps && v.Cause().Remedy == "" {
			t.Errorf("%s: no remedy", row.name)
		}
	}
}

func TestALockedServerNeedsNoCable(t *testing.T) {
	f := shop()
	f.Servers[1].Working, f.Servers[1].Locked = false, true
	if r := trade.Decide(f).Reasons[0]; !strings.Contains(r.Text, "n2 has a locked disk") || strings.Contains(r.Remedy, "cable") {
		t.Errorf("%+v", r)
	}
	f.NoQuorum, f.Servers[2].Working = true, false
	if r := trade.Decide(f).Reasons[0]; !strings.HasSuffix(r.Remedy, "the unlock waits for; check the power and the cables of n3") {
		t.Errorf("%+v", r)
	}
}
