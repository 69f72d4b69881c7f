package fleet_test

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestShopMistakes has people make the ordinary mistakes: a bad release, an app removed, a database left stopped.
// ATOLL_SHOP_STEPS=claim,undo runs only those steps.
func TestShopMistakes(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	// The mistakes have to last. TestShopBadPushes shows their rollback.
	s.work.commit("Allow downtime", s.edited("fleet.yaml", "strategy: {", "strategy: {verdict: ignore, "))
	s.release = s.work.push()
	s.awaitTrading(shopName)
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"scale", s.scaleDatabaseToZero}, {"remove", s.removeAndRevert}, {"claim", s.restoreOneClaim}, {"undo", s.undoPastAFailedRelease},
	} {
		if only := os.Getenv("ATOLL_SHOP_STEPS"); only == "" || slices.Contains(strings.Split(only, ","), step.name) {
			step.run()
			s.logf("step %s has passed", step.name)
		}
	}
}

// hubSays waits until a command at the hub prints something that matches.
func (s *shop) hubSays(pattern string, args ...string) {
	s.t.Helper()
	eventually(s.t, 4*time.Minute, strings.Join(args, " ")+" with "+pattern, func() error {
		out, err := s.hub.ask(args...)
		if err != nil || !regexp.MustCompile(pattern).MatchString(out) {
			return errors.Join(err, errors.New(out))
		}
		s.logf("atoll %s\n%s", strings.Join(args, " "), out)
		return nil
	})
}

func (s *shop) inShopNamespace(args ...string) string {
	s.t.Helper()
	return strings.TrimSpace(s.on(s.nodes[0], append([]string{"kubectl", "-n", "shop"}, args...)...))
}

// scaleDatabaseToZero changes a field that the manifest leaves to its default.
func (s *shop) scaleDatabaseToZero() {
	s.inShopNamespace("scale", "statefulset/db", "--replicas", "0")
	s.inShopNamespace("wait", "statefulset/db", "--for", "jsonpath={.spec.replicas}=1", "--timeout", "1m")
	s.inShopNamespace("rollout", "status", "statefulset/db")
	s.awaitSelling()
	s.wantAllSales()
}

// removeAndRevert removes the database and the till, restarts the database that the guards have kept, and reverts.
func (s *shop) removeAndRevert() {
	s.work.git("rm", "-qr", "apps/db", "apps/till")
	s.work.git("commit", "-qm", "Remove the shop")
	out := s.work.git("push", "hub", "main")
	if !strings.Contains(out, "Secret shop/db on 1 site (kept: StatefulSet shop/db needs it)") {
		s.t.Errorf("the plan does not keep the database's Secret:\n%s", out)
	}
	s.release = s.work.released(out)
	const kept = "removed; kept: StatefulSet/shop/db, Secret/shop/db, Service/shop/db"
	s.hubSays(`(?s)release `+s.release+`\n.*db +held .*`+kept, "fleet", "site", "show", shopName)
	s.hubSays("db: "+kept, "fleet", "why", shopName)
	s.hubSays("db is removed, but objects of it are kept at 1 site", "fleet", "status")
	s.hubSays(kept, "kubectl", "get", "appreport", shopName)
	s.hubSays(s.release+` +Done +1/1 +1 +1 +0`, "fleet", "rollout", "list")

	s.inShopNamespace("delete", "pod", "db-0")
	s.inShopNamespace("wait", "pod/db-0", "--for", "create", "--timeout", "1m")
	s.inShopNamespace("wait", "pod/db-0", "--for", "condition=Ready", "--timeout", "2m")

	s.work.git("revert", "--no-edit", "HEAD")
	s.release = s.work.push()
	s.awaitSelling()
	s.awaitTrading(shopName)
	s.wantAllSales()
}

// undoPastAFailedRelease undoes a till that refuses sales, whose predecessor crashed and was rolled back.
func (s *shop) undoPastAFailedRelease() {
	good := s.release
	fleetFile := s.work.git("show", "HEAD:fleet.yaml") + "\n"
	s.work.commit("Give up sooner", map[string]string{"fleet.yaml": strings.Replace(fleetFile, "progressDeadline: 3m", "progressDeadline: 30s", 1)})
	crashing := s.pushTill("2-crash")
	s.hubSays(`till +rolledBack`, "fleet", "site", "show", shopName)
	s.hubSays(crashing+` +Halted +1/1 +1 +0 +1`, "fleet", "rollout", "list")
	s.work.commit("Wait as before", map[string]string{"fleet.yaml": fleetFile})
	s.release = s.pushTill("3-wrong")
	s.awaitTrading(shopName)

	out := s.hub.atoll("fleet", "rollout", "undo", "--reason", "sales fail", s.release)
	s.logf("%s", out)
	if !strings.Contains(out, "roll back to "+good+"; skips what was healthy at no site: "+crashing) {
		s.t.Fatalf("the undo does not skip %s for %s: %s", crashing, good, out)
	}
	s.release = good
	s.awaitSelling()
	s.awaitTrading(shopName)

	s.release = s.pushTill("4") // the till stays undone until it changes
	s.awaitTrading(shopName)
	s.awaitSelling()
	s.wantAllSales()
}

// restoreOneClaim follows the manual on a node.
func (s *shop) restoreOneClaim() {
	backedUp := time.Now()
	s.on(s.nodes[0], "backup", "now")
	s.logf("%s", s.on(s.nodes[0], "backup", "restore", "--replace", "--yes", "shop/data-db-0"))
	s.awaitSelling()
	s.hubSays(`db +healthy`, "fleet", "site", "show", shopName)
	s.logf("the restore has dropped %d sales, all made after the backup", s.wantSalesUntil(backedUp))
}
