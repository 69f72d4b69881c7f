package fleet_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// At a parent with a site of its own, hold, promote and undo touch only their rollout's apps in every region.
func TestRegionsSteering(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	c := openRegions(t, binary(t), 1, "till", "signs", "menu")

	t.Log("Urgent changes pass a rollout that awaits approval, at the parent and then in east.")
	till := c.push("till", "v2", chainGate)
	c.await(till, api.RolloutAwaitingApproval, "")
	menu := c.release("menu", "v2")
	c.steer("promote", till)
	c.await(till, api.RolloutAwaitingApproval, "region east")
	c.expect("till", "v1 v2 | v1 v1")
	c.release("signs", "v2")

	t.Log("A team's changes pass a held rollout.")
	c.steer("hold", till)
	c.await(till, api.RolloutHeld, "")
	team, points := newVendor(c.platform, c.parent.url(), "loyalty"), ""
	for _, version := range []string{"v1", "v2"} {
		team.work.commit(version, chainApp("points", version, "namespace: loyalty\n"))
		points = team.work.push() + "-points"
		c.await(points, api.RolloutDone, "")
		c.expect("points", allAt(version))
	}
	c.steer("resume", till)
	c.approve(till, "east")
	c.expect("till", "v2 v2 | v1 v2")

	t.Log("An undo skips a version that only east has approved.")
	till = c.push("till", "v3", chainGate)
	c.await(till, api.RolloutAwaitingApproval, "")
	c.steer("promote", till)
	c.expect("till", "v2 v3 | v1 v2")
	c.steer("undo", till)
	c.expect("till", allAt("v1"))

	t.Log("Finished rollouts are undone after later pushes.")
	c.steer("undo", menu)
	c.expect("menu", allAt("v1"))
	team.atoll("fleet", "rollout", "undo", points, "--reason", "a test")
	c.expect("points", allAt("v1"))

	t.Log("West is cut off, and then gets three changes with one strategy in one release.")
	c.west.cut()
	till, menu = c.push("till", "v4", ""), c.push("menu", "v4", "")
	signs := c.push("signs", "v4", "")
	c.want["till"], c.want["menu"] = "v4 v4 | v1 v1", "v4 v4 | v1 v1"
	c.expect("signs", "v4 v4 | v2 v2")
	c.await(signs, api.RolloutWaiting, "west does not reach")
	c.steer("promote", signs)
	c.await(signs, api.RolloutDone, "")
	c.await(till, api.RolloutWaiting, "west does not reach")
	c.steer("hold", till)
	c.steer("undo", menu)
	c.expect("menu", allAt("v1"))
	c.west.heal()
	c.expect("signs", allAt("v4"))
	c.awaitAt(c.west.hubProcess, signs+"-till", api.RolloutHeld, "")
	c.steer("resume", till)
	c.await(till, api.RolloutDone, "")
	c.expect("till", allAt("v4"))
	c.steer("undo", signs)
	c.expect("signs", allAt("v2"))
}

// A parent without sites keeps a region's halt through other pushes, until the content that failed is replaced.
func TestRegionsHalts(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	c := openRegions(t, binary(t), 0, "till", "signs", "menu")

	t.Log("One of a rollout's two apps fails in east, and an urgent change passes.")
	c.platform.commit("menu v2", chainApp("menu", "v2", ""))
	both := c.push("till", badText, "")
	before := c.await(both, api.RolloutHalted, "halted in region east")
	c.expect("menu", "v1 v2 | v1 v1")
	c.release("signs", "v2")
	after := c.await(both, api.RolloutHalted, before.Message)
	if after.Failures != 1 || !after.Since.Equal(before.Since) || !slices.Equal(after.FailedApps, []string{"till"}) {
		t.Errorf("the halt after another push: %+v", after)
	}
	c.parent.expectOutput(false, `(?s)till failed at .*simulated failure.*east-0000\d`, "fleet", "rollout", "show", both)
	c.parent.awaitOutput(`(?s)RolloutHalted.*halted in region east`, "fleet", "alerts")

	t.Log("The other app goes on as soon as the broken one is replaced, and does not wait for the fix.")
	fix := c.push("till", "v2", chainGate)
	c.await(both, api.RolloutDone, "")
	c.want["menu"] = allAt("v2")
	c.expect("till", "v1 v2 | v1 v1")
	c.approve(fix, "east")
	c.approve(fix, "west")
	c.expect("till", allAt("v2"))
	c.steer("undo", both)
	c.expect("menu", allAt("v1"))

	t.Log("Site files, new ones or edited ones, go in waves and region by region.")
	c.platform.commit("An app with a variable", map[string]string{"shop/app.yaml": app, "shop/settings.yaml": settings("1")})
	c.await(c.platform.push(), api.RolloutDone, "")
	importSites := func(store string) string {
		files := map[string]string{}
		for _, site := range []string{"east-00000", "east-00001", "west-00000", "west-00001"} {
			files["sites/"+site+".yaml"] = fmt.Sprintf("site: %s\nvariables: {store: %s}\n", site, store)
		}
		c.platform.commit("Import the sites", files)
		return c.platform.push()
	}
	for _, round := range []string{"new", "edited"} {
		bad := importSites(round + "-" + badText)
		c.await(bad, api.RolloutHalted, "halted in region east")
		c.release("signs", round)
		halted := c.await(bad, api.RolloutHalted, "")
		done := c.await(importSites(round), api.RolloutDone, "4 healthy")
		if halted.Failures != 1 || done.Failures != 0 {
			t.Errorf("%s files: %d sites failed, and %d with the fix", round, halted.Failures, done.Failures)
		}
	}
	c.expectWestUnhurt()
}

// With overlap: queue, a change reaches the last region whatever is pushed after it.
func TestRegionsQueue(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	c := openRegions(t, binary(t), 0, "till", "signs")
	second := c.push("till", "v2", chainQueue)
	c.expect("till", "v1 v2 | v1 v1")
	c.push("till", "v3", chainQueue)
	c.release("signs", "v2")
	fourth := c.push("till", "v4", chainQueue)
	c.await(fourth, api.RolloutWaiting, "queued behind "+second)
	c.approve(second, "east")
	c.expect("till", "v2 v2 | v1 v2")
	c.approve(second, "west")
	c.await(second, api.RolloutDone, "")
	c.expect("till", "v2 v4 | v2 v2")

	t.Log("A hold starts the queued change. West has both changes, and must start neither.")
	fifth := c.push("till", "v5", chainQueue)
	c.release("signs", "v3")
	c.awaitAt(c.west.hubProcess, fourth, api.RolloutHeld, "waits for earlier regions")
	c.steer("hold", fourth)
	c.await(fifth, api.RolloutAwaitingApproval, "region east")
	c.expect("till", "v2 v5 | v2 v2")
	c.release("signs", "v4")

	t.Log("An undo reaches east, which had finished the change before the next one was queued.")
	c.approve(fifth, "east")
	c.expect("till", "v5 v5 | v2 v5")
	c.push("till", "v6", chainQueue)
	c.release("signs", "v5")
	c.steer("undo", fifth)
	c.expect("till", "v2 v6 | v2 v2")
}
