package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/fleet/sim"
)

// The test hub keeps no verdicts: tests/demo checks those on a real one.
func TestBadReleaseClosesASiteOnce(t *testing.T) {
	h := agenttest.Start(t)
	s, happened, _ := start(t, h, func(c *sim.Config) {
		c.Sites, c.Bad, c.Verdicts, c.ClosedFor = 1, "broken", true, 10*time.Millisecond
	})
	await(t, s, "online", func() bool { return happened("online all") })
	const site = "sim-00000"
	bundle := func(app, text string) wire.Bundle {
		return wire.Bundle{App: app, Objects: []map[string]any{agenttest.ConfigMap(app, "till", map[string]any{"a": text})}}
	}
	settles := func(app string, state wire.State) (status wire.AppStatus) {
		await(t, s, app+" is "+string(state), func() bool {
			status, _ = h.State(site, app)
			return status.State == state
		})
		return status
	}
	h.Push(t, site, nil, bundle("pos", "good"))
	good := settles("pos", wire.StateHealthy)

	h.Push(t, site, nil, bundle("pos", "broken"))
	back := settles("pos", wire.StateRolledBack)
	if first := h.First(site, "pos"); first.State != wire.StateProgressing || first.Bundle != back.Wanted {
		t.Errorf("the site never ran the bad release: %+v", first)
	}
	if back.Bundle != good.Bundle || !statustext.Parse(back.Text).StoppedTrade() || !strings.Contains(back.Text, "simulated") {
		t.Errorf("after the rollback: %+v", back)
	}

	h.Push(t, site, nil, bundle("pos", "broken"), bundle("signs", "good"))
	settles("signs", wire.StateHealthy)
	if first := h.First(site, "pos"); first.State != wire.StateRolledBack {
		t.Errorf("a push of another app has closed the site again: %+v", first)
	}
}
