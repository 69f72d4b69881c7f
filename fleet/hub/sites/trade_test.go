package sites_test

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestVerdictIsNeverOlderThanItSays(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s, ctx := open(), t.Context()
		create(t, s, site("shop"))
		connect := func(level int) error {
			return s.Connected(ctx, "shop", "hub", wire.Hello{Node: "n1", Versions: wire.Versions{Capability: level}})
		}
		report := func() error {
			_, err := s.Report(ctx, "shop", &wire.Report{Trade: &wire.Trade{State: wire.CanTrade}})
			return err
		}
		alone := func() error {
			return s.ServerVerdict(ctx, "shop", &wire.ServerVerdict{Node: "n2", Trade: wire.Trade{State: wire.CannotTrade, Cause: wire.CauseNoQuorum, Text: "only n2"}})
		}
		want := func(step string, err error, later time.Duration, pattern string) {
			t.Helper()
			got, getErr := s.Get(ctx, "shop")
			if err = errors.Join(err, getErr); err != nil {
				t.Fatal(step, err)
			}
			line := got.Status.Headline(time.Now().Add(later))
			if matches, _ := filepath.Match(pattern, line); !matches {
				t.Fatalf("%s: %q, want %q", step, line, pattern)
			}
		}
		want("a report", errors.Join(connect(wire.Capability), report()), time.Hour, "can trade")
		want("one server is cut off from the leader", alone(), 0, "can trade")
		want("the connection ends", s.Disconnected(ctx, "shop", "hub"), time.Hour, "unknown for 60m; before that: can trade")
		want("a late report", report(), 0, "unknown*")
		want("the survivor speaks", alone(), time.Minute, "cannot trade: only n2")
		want("the survivor falls silent", nil, 5*time.Minute, "unknown for 5m*; before that: cannot trade: only n2")
		want("the site is back", errors.Join(connect(wire.Capability), report()), 0, "can trade")
		want("a downgrade", connect(wire.CapabilityRemote), 0, api.OutdatedText)
	})
}
