package fleet_test

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// deploy adds two teams to the usual shop. Every sale passes through the gateway of team pay to the payment provider,
// and none needs the board of team signs.
func (c *campaign) deploy(blank *shop, databaseArchive string) {
	c.shop, c.provider = blank, blank.startProvider()
	c.pushShop(databaseArchive, shopOptions{})
	// A short deadline, because a release that was put back stays undecided for that long.
	files := c.edited("fleet.yaml", "progressDeadline: 3m", "progressDeadline: 2m")
	files["fleet.yaml"] += "teams: {pay: {namespaces: [pay], lan: [10.0.0.0/8]}, signs: {namespaces: [signs]}}\n" // the lab's provider is private
	c.work.commit("Two teams", files)
	c.work.commit("Take cards", c.tillFiles("1"))
	c.awaitRollout(c.work.push(), "done", hasState(api.RolloutDone))
	c.pay, c.signs = c.admitTeam("pay"), c.admitTeam("signs")
	c.pay.commit("The gateway", c.gatewayFiles("1"))
	c.pay.push()
	c.signs.commit("The board", c.boardFiles("1"))
	c.release = c.signs.push()
}

func (c *campaign) tillFiles(version string) map[string]string {
	const gateway = "env:\n            - {name: PAYMENT_URL, value: 'http://gateway.pay.svc.cluster.local.'}\n"
	return map[string]string{
		"apps/till/app.yaml":  "dependsOn: [db]\n",
		"apps/till/till.yaml": strings.Replace(fmt.Sprintf(shopTill, c.hub.address, version), "env:\n", gateway, 1),
	}
}

func (c *campaign) gatewayFiles(version string) map[string]string {
	provider := fmt.Sprintf("{name: PAYMENT_URL, value: %q}", c.provider.url)
	return map[string]string{
		"gateway/app.yaml":     "namespace: pay\n",
		"gateway/gateway.yaml": fmt.Sprintf(teamWorkload, "gateway", c.hub.address+"/pay/app:1", 2, version, provider),
	}
}

// awaitAssigned waits until the site runs every good release, including those that a search had taken back. A step
// that closes the shop waits for that, because a second outage rightly fails a release that has just been put back.
func (c *campaign) awaitAssigned() {
	c.t.Helper()
	limit := 5 * time.Minute
	if c.upgrades > 1 { // a site can take back any upgrade but its first, and then judges it for ten minutes
		limit = 20 * time.Minute
	}
	eventually(c.t, limit, "every good release being healthy", func() (err error) {
		for _, a := range c.appsAtHub() {
			switch {
			case a.is(wire.StateHealthy), a.Name == "till" && c.crashed:
			case a.is(wire.StateRolledBack):
				c.t.Fatalf("a good release has been blamed: %s", a)
			default:
				err = errors.Join(err, errors.New(a.String()))
			}
		}
		return err
	})
}

// overlappingPushes has three owners push within seconds, in any order. At most one push is bad.
func (c *campaign) overlappingPushes() {
	c.awaitCleanSlate()
	owners := []struct {
		work  *worktree
		app   string
		files func(version string) map[string]string
	}{{c.work, "till", c.tillFiles}, {c.pay, "gateway", c.gatewayFiles}, {c.signs, "board", c.boardFiles}}
	guilty := []string{"gateway", "gateway", "till", ""}[c.random.IntN(4)]
	var bad appChange
	var good []appChange
	pushed := time.Now()
	for _, i := range c.random.Perm(len(owners)) {
		o := owners[i]
		if o.app == guilty {
			bad = c.pushApp(o.work, o.app, o.files(c.nextVersion("-wrong")))
		} else {
			good = append(good, c.pushApp(o.work, o.app, o.files(c.nextVersion(""))))
		}
		time.Sleep(time.Duration(c.random.IntN(6)) * time.Second)
	}
	c.awaitPassed(good...)
	if guilty != "" {
		c.awaitApp(guilty, wire.StateRolledBack, stoppedTheTrade)
		from, to := c.closure(pushed)
		c.logf("%s: closed for %s", guilty, to.Sub(from).Round(time.Second))
		c.revertApp(bad)
	}
}

// failProvider begins an outage that no release explains. Half of them follow a good release, and last until the site
// has taken a release back.
func (c *campaign) failProvider() {
	afterRelease := c.random.IntN(2) == 0
	c.awaitAssigned()
	if afterRelease {
		c.goodRelease()
		c.awaitSteady()
	}
	c.setProviderDown(true)
	if afterRelease {
		c.awaitApp("till", wire.StateProgressing, "rolling back|no release explains")
	}
}

func (c *campaign) setProviderDown(down bool) {
	c.providerDown = down
	c.provider.setDown(down)
}
