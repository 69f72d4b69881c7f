package fleet_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// upgrade restarts hubs with the binary under test.
func (c *regionalChain) upgrade(hubs ...*hubProcess) {
	c.t.Helper()
	for _, h := range hubs {
		h.stop(syscall.SIGTERM)
		h.binary = binary(c.t)
		h.start()
	}
}

// holdAtTheGate leaves till held at the parent after east's gate was opened, so that only the hold keeps v2 from east's
// second site. The parent must have a site.
func (c *regionalChain) holdAtTheGate() (rollout string) {
	c.t.Helper()
	rollout = c.push("till", "v2", chainGate)
	c.await(rollout, api.RolloutAwaitingApproval, "")
	c.steer("promote", rollout)
	c.await(rollout, api.RolloutAwaitingApproval, "region east")
	c.steer("hold", rollout)
	c.awaitAt(c.east.hubProcess, rollout, api.RolloutHeld, "")
	c.steer("promote", rollout, "--region", "east")
	c.expect("till", "v1 v2 | v1 v1")
	return rollout
}

// The regions of a 0.6 parent are upgraded, and then the parent, while one rollout is held and one is undone.
func TestRegionsUpgrade(t *testing.T) {
	tier.Soak(t, 4*time.Minute, tier.SixthRelease)
	c := openRegions(t, releases.V06.Binary(t), 1, "till", "signs", "menu")
	till := c.holdAtTheGate()
	c.steer("undo", c.release("menu", "v2"))
	c.expect("menu", allAt("v1"))

	c.upgrade(c.east.hubProcess, c.west.hubProcess)
	c.release("signs", "v2")

	c.upgrade(c.parent)
	signs := c.release("signs", "v3")
	c.awaitAt(c.east.hubProcess, till, api.RolloutHeld, "")
	c.steer("undo", till)
	c.expect("till", allAt("v1"))
	c.steer("undo", signs)
	c.expect("signs", allAt("v2"))
}
