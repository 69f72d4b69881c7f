package fleet_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const followerName = "store-follower"

// wavedShops are the shop as a canary without a bake time, and a second shop of one server in the next wave.
type wavedShops struct {
	*shop
	follower *salesLog
}

func openWavedShops(t *testing.T, o shopOptions) *wavedShops {
	o.plainDisks, o.secondSite = true, true
	s := &wavedShops{shop: openShop(t, o)}
	node := s.lab.Site(2).Nodes()[0]
	s.install(s.hub.atoll("fleet", "site", "add", followerName, "--servers", "1"), node)
	s.start(node)
	s.follower = startTill(t, s.lab.Site(2), node.Address())
	s.follower.patience.Store(int64(10 * time.Second))
	s.awaitTrading(followerName)
	s.awaitShown(followerName, "Verdict: can trade")
	s.work.commit("Name the canary", s.edited("sites/shop.yaml", "timeZone:", "labels: {ring: canary}\ntimeZone:"))
	s.work.commit("Release in waves", s.edited("fleet.yaml", "strategy: {", "strategy: {waves: [{name: canary, sites: ring=canary}], "))
	s.release = s.work.push()
	s.awaitTrading(shopName)
	s.awaitTrading(followerName)
	s.awaitSteady()
	return s
}

// awaitSteady waits until the shop has sold for so long that it no longer blames an outage on its boot or on a node.
func (s *shop) awaitSteady() {
	s.t.Helper()
	eventually(s.t, 5*time.Minute, "a steady verdict", func() error {
		if t, err := s.hubVerdict(); err != nil || !t.Trades() || time.Since(t.Since.Time) < 35*time.Second {
			return errors.Join(errors.New(t.Line(time.Now())), err)
		}
		return nil
	})
}

// awaitRollout polls the hub's API, which is much cheaper than the CLI.
func (s *shop) awaitRollout(name, what string, reached func(api.RolloutStatus) bool) api.RolloutStatus {
	s.t.Helper()
	var r api.Rollout
	eventually(s.t, 6*time.Minute, name+" "+what, func() error {
		r = api.Rollout{}
		if err := s.hubJSON("/apis/"+api.GroupVersion.String()+"/rollouts/"+name, &r); err != nil || !reached(r.Status) {
			return errors.Join(errors.New(r.Status.Message), err)
		}
		return nil
	})
	return r.Status
}

func canaryDecided(st api.RolloutStatus) bool {
	return st.State == "Halted" || st.State == "Done" || (len(st.Waves) > 0 && st.Waves[0].EndedAt != nil)
}

func (s *wavedShops) wantHalt(release string) {
	s.t.Helper()
	if st := s.awaitRollout(release, "decided", canaryDecided); st.State != "Halted" || st.Waves[0].EndedAt != nil {
		s.t.Fatalf("%s has passed its canary: %s; no sales for %v", release, st.Message, s.sales.outages(time.Now().Add(-time.Minute)))
	}
	if shown := s.hub.atoll("fleet", "site", "show", followerName); strings.Contains(shown, release) {
		s.t.Fatalf("the second shop has %s:\n%s", release, shown)
	}
}

// awaitTradeRollback waits for the shop to sell again by itself, and returns for how long it was closed.
func (s *shop) awaitTradeRollback(app string, pushed time.Time) time.Duration {
	s.t.Helper()
	s.awaitShown(shopName, app+` +rolledBack .*could not trade after this release`)
	s.awaitSelling()
	from, to := s.closure(pushed)
	return to.Sub(from)
}

func (s *shop) revertLastCommit() {
	s.work.git("revert", "--no-edit", "HEAD")
	s.release = s.work.push()
	s.awaitTrading(shopName)
}

// Each bad push closes the canary until the canary rolls it back, and never reaches the second shop.
// ATOLL_SHOP_STEPS=dns,quota selects pushes, and so do the words odd and even.
func TestShopBadPushes(t *testing.T) {
	tier.CI(t, 5*time.Minute)
	s := openWavedShops(t, shopOptions{})
	opened, only := time.Now(), os.Getenv("ATOLL_SHOP_STEPS")
	if only == "" && !tier.Long() {
		only = "default-deny,removal"
	}
	for i, bad := range badPushes() {
		half := []string{"odd", "even"}[i%2]
		if only != "" && only != half && !slices.Contains(strings.Split(only, ","), bad.name) {
			continue
		}
		s.work.commit(bad.name, bad.edit(s.shop))
		pushed, release := time.Now(), s.work.push()
		if bad.name == "default-deny" { // without the hub
			s.awaitShown(shopName, "Verdict: cannot trade")
			noError(t, s.site.CutWAN())
			s.awaitSelling()
			noError(t, s.site.HealWAN())
		}
		s.wantHalt(release)
		closed := s.awaitTradeRollback(bad.app, pushed)
		s.logf("%s: closed for %.0f s\n%s", bad.name, closed.Seconds(), s.hub.atoll("fleet", "why", shopName))
		s.revertLastCommit()
		s.awaitHubVerdict(wire.CanTrade, "", "")
	}
	s.wantAllSales()
	if outages := s.follower.outages(opened); len(outages) > 0 {
		t.Errorf("the second shop had no sales for %v", outages)
	}
}

// Ten good releases pass the canary. Some restart the database, and two meet the death of its node.
func TestShopGoodPushes(t *testing.T) {
	tier.Soak(t, 16*time.Minute)
	s := openWavedShops(t, shopOptions{})
	dead := s.nodes[0]
	for i := 1; i <= 10; i++ {
		if i%5 == 2 {
			s.work.commit("Restart the database", s.edited("apps/db/db.yaml", "env: [", fmt.Sprintf("env: [{name: V%d, value: x}, ", i)))
		}
		pushed := time.Now()
		s.release = s.pushTill(fmt.Sprint("good-", i))
		switch i {
		case 3: // while the verdict is undecided
			s.awaitShown(shopName, "waits for proof")
			dead = s.databaseNode(s.nodes[0])
			s.kill(dead)
		case 5, 10:
			s.start(dead)
		}
		if st := s.awaitRollout(s.release, "decided", canaryDecided); st.State == "Halted" {
			t.Fatalf("good release %d: %s", i, st.Message)
		}
		if i == 8 { // after the release has passed, and while the site could still roll it back
			s.awaitWhole()
			dead = s.databaseNode(s.nodes[0])
			s.kill(dead)
		}
		s.awaitSelling()
		s.awaitTrading(shopName)
		s.logf("good release %d passed in %s; no sales for %v", i, time.Since(pushed).Round(time.Second), s.sales.outages(pushed))
	}
	s.hubSays(s.release+` +Done +2/2 +2 +2 +0`, "fleet", "rollout", "list")
	for _, n := range append(s.others(), s.lab.Site(2).Nodes()[0]) {
		log, err := n.Logs()
		if err != nil || strings.Contains(log, "release is taken back") || strings.Contains(log, "has stopped the trade") {
			t.Errorf("%s has taken a release back, or has no log: %v", n.Name(), err)
		}
	}
	s.wantAllSales()
}
