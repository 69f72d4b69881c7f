package sites_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/checktest"
)

func wantVerdicts(t *testing.T, s *sites.Store, want string) {
	t.Helper()
	var got []string
	for _, e := range checktest.Must(s.Verdicts(t.Context(), []string{"a", "nope"}, time.Time{}))["a"] {
		got = append(got, string(e.State)+e.Subject)
	}
	if strings.Join(got, " ") != want {
		t.Errorf("verdicts %q, want %q", got, want)
	}
}

// step keeps changes in separate milliseconds, which order a timeline.
func step(t *testing.T, err error) {
	t.Helper()
	checktest.NoError(t, err)
	time.Sleep(2 * time.Millisecond)
}

func TestTheSitesOwnRecordReplacesItsOfflineTime(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s, ctx, began := open(), t.Context(), time.Now()
		create(t, s, site("a"))
		hello := wire.Hello{Versions: wire.Versions{Capability: wire.Capability}}
		report := func(r wire.Report) {
			t.Helper()
			_, err := s.Report(ctx, "a", &r)
			step(t, err)
		}
		step(t, s.Connected(ctx, "a", "hub", hello))
		report(wire.Report{Trade: &wire.Trade{State: wire.CanTrade}}) // an older binary
		step(t, s.Disconnected(ctx, "a", "hub"))
		step(t, s.Connected(ctx, "a", "hub", hello))
		report(wire.Report{Trade: &wire.Trade{State: wire.CanTrade}})
		wantVerdicts(t, s, "CanTrade UnknownOffline CanTrade")

		step(t, s.Disconnected(ctx, "a", "hub"))
		step(t, s.ServerVerdict(ctx, "a", &wire.ServerVerdict{Node: "n1", Trade: wire.Trade{State: wire.AtRisk, Cause: "NoQuorum"}}))
		wantVerdicts(t, s, "CanTrade UnknownOffline CanTrade UnknownOffline AtRiskNoQuorum")

		const wrong = -400 * time.Hour // the site's clock
		own := &wire.History{CompleteSince: began.Add(wrong), Events: []wire.Event{
			timeline.VerdictEvent(wire.Trade{State: wire.CannotTrade, Cause: "CheckFailed"}, time.Now().Add(wrong)),
		}}
		step(t, s.Connected(ctx, "a", "hub", hello))
		for range 2 { // the first answer was lost
			report(wire.Report{Time: time.Now().Add(wrong), History: own})
		}
		wantVerdicts(t, s, "CanTrade UnknownOffline CanTrade CannotTradeCheckFailed")

		_, err := s.Delete(ctx, "a", "")
		checktest.NoError(t, err)
		create(t, s, site("a"))
		wantVerdicts(t, s, "")
	})
}

func TestATimelineIsPagedAndBounded(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s, ctx, now := open(), t.Context(), time.Now()
		create(t, s, site("a"), site("b"))
		old := now.Add(-timeline.KeepFor - time.Hour)
		events := []sites.SiteEvent{
			{Site: "a", Event: timeline.VerdictEvent(wire.Trade{State: wire.CannotTrade}, old.Add(-time.Hour))},
			{Site: "a", Event: timeline.VerdictEvent(wire.Trade{State: wire.CanTrade}, old)},
			{Site: "b", Event: wire.Event{Time: now, Kind: timeline.Alert, Text: "of another site"}},
			{Site: "a", Event: wire.Event{Time: now, Kind: timeline.Node, Text: "of another kind"}},
		}
		for i := range 7 { // in one millisecond
			events = append(events, sites.SiteEvent{Site: "a", Event: wire.Event{Time: now, Kind: timeline.Alert, Text: fmt.Sprint(i)}})
		}
		checktest.NoError(t, s.AddEvents(ctx, events))
		var got []string
		for q := (sites.EventQuery{Limit: 3, Kinds: []string{timeline.Alert, timeline.Verdict}}); len(got) == 0 || q.Continue != ""; {
			page, next, err := s.Events(ctx, "a", q)
			checktest.NoError(t, err)
			for _, e := range page {
				got = append(got, e.Text)
			}
			q.Continue = next
		}
		if slices.Sort(got); strings.Join(got, "") != "0123456" {
			t.Errorf("the pages have %q", got)
		}
		checktest.Eventually(t, "the store remembers the sites", func() bool { return s.CountRemembered() == 2 })
		checktest.NoError(t, s.TrimEvents(ctx))
		wantVerdicts(t, s, "CanTrade") // which still holds

		// So many events in one report always cause a check of the number.
		flood := make([]wire.Event, timeline.KeepEvents+500)
		for i := range flood {
			flood[i] = wire.Event{Time: now.Add(-time.Duration(i+1) * time.Second), Kind: timeline.Node}
		}
		for _, some := range [][]wire.Event{flood, flood[:1000]} {
			checktest.Must(s.Report(ctx, "b", &wire.Report{History: &wire.History{Events: some}}))
		}
		if page, _, err := s.Events(ctx, "b", sites.EventQuery{Limit: 2 * timeline.KeepEvents}); err != nil || len(page) > timeline.KeepEvents+1 {
			t.Errorf("%d events remain: %v", len(page), err)
		}
	})
}

func TestOnlyACrashOfTheHubMakesThePastUnknown(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s, ctx, seen := open(), t.Context(), time.Now().Add(-time.Hour).Truncate(time.Second)
		for _, name := range []string{"crashed", "stopped"} {
			create(t, s, site(name))
			checktest.NoError(t, s.Connected(ctx, name, name, wire.Hello{}))
			checktest.NoError(t, s.SeenAt(ctx, map[string]time.Time{name: seen}))
		}
		checktest.Must(s.DisconnectAll(ctx, func(hub string) bool { return hub == "crashed" }))
		s.NoteStopping()
		checktest.NoError(t, s.Disconnected(ctx, "stopped", "stopped"))
		got := checktest.Must(s.Verdicts(ctx, []string{"crashed", "stopped"}, seen))
		if !got["crashed"][0].Time.Equal(seen) || !got["stopped"][0].Time.After(seen) {
			t.Errorf("last seen at %s: %+v", seen, got)
		}
	})
}
