package fleet_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestShopMaintenanceWindow(t *testing.T) {
	tier.CI(t, 12*time.Minute)
	s := openShop(t, withOperations(t, shopOptions{plainDisks: true}))
	s.setWindow(time.Now().Add(6 * time.Hour))
	s.pushTill("2")
	version, update := s.orderUpgrade(), s.orderHostUpdate()
	s.hubSays(`(?s)atoll .*staged; waits.*till .*staged; waits`, "fleet", "site", "show", shopName)
	run := s.orderRun(4 * time.Minute) // runs ignore windows, so this one is under way when the window opens

	opened := time.Now()
	s.logf("the window opens")
	s.setWindow(opened.Add(-time.Hour))
	s.hubSays(`waits for its turn: `, "fleet", "why", shopName)
	s.awaitHostUpdate(update)
	s.awaitUpgrade(version)
	s.awaitRun(run)
	s.awaitTrading(shopName)
	s.logf("all four have ended after %s", time.Since(opened).Round(time.Second))
	s.wantText(s.inShopNamespace("get", "deployment", "till", "-o", "jsonpath={..env[0].value}"), "2")
	s.wantHostsSettled(3)
	for _, o := range s.sales.outages(opened) {
		s.logf("no sales for %s", o)
	}
	s.wantNoAlertSince(opened)

	s.logf("a node dies right after the window")
	s.kill(s.nodes[2])
	s.hook.await("firing", "NodeDown", s.nodes[2].Hostname())
}

// The node's reboot command returns and the node keeps running, as during a slow shutdown.
func TestShopRebootTakesItsTurn(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	s := openShop(t, withOperations(t, shopOptions{plainDisks: true}))
	admin, began := s.rescuer("reboot"), time.Now()
	noError(t, s.nodes[0].WriteFile("/var/lib/atoll/next", renumbered(offeredBinary(t, binary(t)), 9).file, 0o755))
	run := s.orderRun(time.Minute)
	var node *lab.Node
	eventually(t, time.Minute, "the run's pod", func() error {
		name := s.inShopNamespace("get", "pods", "-l", "fleet.atoll.dev/run", "-o", "jsonpath={..nodeName}")
		if i := slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n.Hostname() == name }); i >= 0 {
			node = s.nodes[i]
			return nil
		}
		return fmt.Errorf("on node %q", name)
	})
	update := s.orderHostUpdate()
	s.hubSays("waits for its turn: run "+run, "fleet", "host", "show", update)
	s.hub.kubectl("delete", "hostupdate", update)
	s.on(s.nodes[0], "hold", "--reason", "stocktaking", "--for", "1h")
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	out, err := admin.command(ctx, "fleet", "site", "reboot", shopName+"/"+node.Hostname(), "--reason", "test").CombinedOutput()
	s.logf("%s", out)
	noError(t, err)
	if !strings.Contains(string(out), "held at the site: stocktaking") {
		t.Error("the reboot does not mention the hold")
	}
	if pods := s.inShopNamespace("get", "pods", "-l", "fleet.atoll.dev/run"); !strings.Contains(pods, "Completed") {
		t.Errorf("the node reboots during run %s:\n%s", run, pods)
	}

	said, err := s.nodes[0].Exec(ctx, "sh", "-c", "atoll upgrade --to /var/lib/atoll/next --yes >/run/said 2>&1 & "+
		"until grep -qE 'waiting: |runs it|Error' /run/said; do sleep 1; done; kill $!; cat /run/said")
	s.logf("%s", said)
	if err != nil || !strings.Contains(said, "waiting: the reboot of node "+node.Hostname()) {
		t.Fatalf("the upgrade does not wait for the reboot: %v", err)
	}

	s.serveReboots()
	s.awaitWhole()
	s.awaitSelling()
	s.wantAllSales()
	s.wantNoAlertSince(began)
	other := s.others(node)[0]
	s.kill(other)
	s.hook.await("firing", "NodeDown", other.Hostname())
}

// setWindow gives the shop a daily window of three hours.
func (s *shop) setWindow(opens time.Time) {
	s.t.Helper()
	const window = "{apiVersion: %s, kind: Window, metadata: {name: night}, spec: {from: %q, to: %q}}"
	from, to := opens.UTC().Format("15:04"), opens.UTC().Add(3*time.Hour).Format("15:04")
	s.hub.kubectl("apply", "-f", write(s.t, fmt.Sprintf(window, api.GroupVersion, from, to)))
}

func (s *shop) wantNoAlertSince(since time.Time) {
	s.t.Helper()
	s.hook.mu.Lock()
	defer s.hook.mu.Unlock()
	for _, n := range s.hook.notices {
		switch {
		case !n.at.After(since), n.Type == "alert.resolved":
		case n.Data.Type == "DiskFilling" && !strings.Contains(n.Text, "volume"):
			// The nodes' directories are on the test machine's disk, so this alert is true and is not about the shop.
			s.logf("the disk of this machine is nearly full: %s", n.Text)
		default:
			s.t.Errorf("paged at %s: %s", n.at.UTC().Format(time.TimeOnly), n.Text)
		}
	}
}
