package hostupdate_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/agent/internal/hostupdate"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/hosts"
)

func TestAnOrderPassesReachAndGate(t *testing.T) {
	for reach, want := range map[access.Role]string{access.Operator: "frozen", access.Viewer: "needs hub-reach operator"} {
		synctest.Test(t, func(t *testing.T) {
			d, steps := hostupdate.New(), 0
			step := func(_ context.Context, order *hosts.Order, gate string) (p hosts.Progress, _ error) {
				if steps++; order != nil {
					p = hosts.Progress{ID: order.ID, State: hosts.Postponed, Text: gate}
				}
				return p, nil
			}
			go d.Run(t.Context(), hostupdate.Config{
				Lead: func() (hosts.Step, error) { return step, nil }, Gate: func(context.Context, map[string]string) string { return "frozen" },
				Reach: reach, Changed: func() {}, Log: slog.New(slog.DiscardHandler),
			})
			time.Sleep(time.Hour)
			if synctest.Wait(); steps != 1 || d.Unsent() != nil {
				t.Errorf("an idle site took %d steps, and reports %+v", steps, d.Unsent())
			}
			d.SetOrder(&wire.HostUpdate{ID: "1"})
			synctest.Wait()
			p := d.Unsent()
			if d.Confirm(p); p == nil || !strings.Contains(p.Text, want) || d.Unsent() != nil {
				t.Errorf("with %v: %+v, then %+v", reach, p, d.Unsent())
			}
		})
	}
}
