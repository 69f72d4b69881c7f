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

// The regions of a 0.4 parent are upgraded, and then the parent, while one rollout is held and one is undone.
func TestRegionsUpgradeFirst(t *testing.T) {
	tier.Soak(t, 4*time.Minute, tier.FourthRelease)
	c := openRegions(t, releases.FourthBinary(t), 1, "till", "signs", "menu")
	c.holdAtTheGate()
	menu := c.release("menu", "v2")
	c.steer("undo", menu)
	c.expect("menu", allAt("v1"))

	c.upgrade(c.east.hubProcess, c.west.hubProcess)
	last := c.release("signs", "v2")

	t.Log("The parent adopts its newest copies, which have later names than the regions' rollouts.")
	c.upgrade(c.parent)
	signs := c.release("signs", "v3")
	c.awaitAt(c.east.hubProcess, menu+"-till", api.RolloutHeld, "")
	c.steer("resume", last+"-till")
	c.approve(last+"-till", "east") // a copy of 0.4 has lost its approvals
	c.expect("till", "v2 v2 | v1 v2")
	c.steer("undo", last+"-till")
	c.expect("till", allAt("v1"))
	c.steer("undo", signs)
	c.expect("signs", allAt("v2"))
}

// A parent that is upgraded before its regions keeps held content back, and refuses an undo that would take more.
func TestRegionsUpgradeLast(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.FourthRelease)
	c := openRegions(t, releases.FourthBinary(t), 1, "till", "signs", "menu")
	c.upgrade(c.parent)
	c.holdAtTheGate()
	menu := c.release("menu", "v2")
	signs := c.release("signs", "v2")
	const refusal = "region east cannot undo these apps apart from others"
	c.parent.expectOutput(true, refusal, "fleet", "rollout", "undo", menu, "--reason", "a test")
	c.parent.expectOutput(true, refusal, "fleet", "rollout", "undo", signs, "--to", "r-000001", "--reason", "a test")
	c.steer("undo", signs)
	c.expect("signs", allAt("v1"))
	c.release("menu", "v3")

	c.upgrade(c.east.hubProcess, c.west.hubProcess)
	c.release("menu", "v4")
}
