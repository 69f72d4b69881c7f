package fleet_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestShopPlannedWork(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := openShop(t, shopOptions{})
	s.restartInTurn()
	s.changeSetting()
	s.drainNode()
	s.withoutPatientRefusal("a drain of the database's node", s.drainDatabase)
	s.upgradeInTurn()
	s.stallLeadersAPI()
	s.slowDownLeader()
	s.wantAllSales()
}

// withoutRefusal fails the test if either till is refused a sale during work or the two seconds after it. On a loaded
// machine a slow answer is no refusal.
func (s *shop) withoutRefusal(what string, work func()) {
	s.t.Helper()
	defer s.sales.setPatience(s.sales.setPatience(30 * time.Second))
	s.awaitSelling()
	began := time.Now()
	s.logf("%s begins", what)
	work()
	s.awaitSelling()
	for _, till := range s.sales.tills() {
		s.wantNoRefusal(what, till, began)
	}
}

func (s *shop) wantNoRefusal(what string, till *salesLog, began time.Time) {
	s.t.Helper()
	refused := len(till.refused(began))
	s.logf("%s: %d of %d sales at %s/sale refused in %s; the slowest took %s", what, refused, len(till.since(began)), till.prefix,
		time.Since(began).Round(time.Second), till.slowest(began).Round(10*time.Millisecond))
	if refused > 0 {
		s.t.Errorf("%s refused sales at %s/sale: %v", what, till.prefix, till.outages(began))
		s.logFailovers(began)
	}
}

// logFailovers says why the site has moved or paused pods, since a report may lack the nodes' logs.
func (s *shop) logFailovers(after time.Time) {
	s.t.Helper()
	for _, n := range s.nodes {
		log, err := n.Logs()
		noError(s.t, err)
		for line := range strings.Lines(log) {
			if len(stampsOf(line, after, "msg=fail-over"))+len(stampsOf(line, after, "this node is cut off")) > 0 {
				s.t.Logf("%s: %s", n.Hostname(), strings.TrimSpace(line))
			}
		}
	}
}

// restartInTurn restarts atoll on each node, first on the leader, which holds the virtual IP. Like `systemctl restart`,
// it waits only until the node calls itself ready.
func (s *shop) restartInTurn() {
	s.t.Helper()
	s.withoutRefusal("a restart of each node", func() {
		leader := s.vipHolder()
		for _, n := range append([]*lab.Node{leader}, s.others(leader)...) {
			began := time.Now()
			noError(s.t, n.Restart(s.t.Context()))
			s.awaitLogged(began, "node is ready", n)
			s.logf("%s has restarted", n.Hostname())
		}
		s.awaitWhole()
	})
}

// changeSetting changes the setting that comes closest to a sale: every node reloads its DNS server.
func (s *shop) changeSetting() {
	s.t.Helper()
	s.withoutRefusal("a change of a setting", func() {
		began := time.Now()
		hosts := "  dns: {hosts: [{ip: 192.0.2.7, hostnames: [scales.shop.example]}]}\n"
		s.work.commit("Name the scales", map[string]string{"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + hosts})
		s.release = s.work.push()
		for _, n := range s.nodes {
			s.awaitLogged(began, "DNS settings changed", n)
		}
	})
}

// drainNode drains a node that has a till API and not the database.
func (s *shop) drainNode() {
	s.t.Helper()
	db := s.databaseNode(s.nodes[0])
	kubectl := func(args ...string) string { return s.on(db, append([]string{"kubectl", "-n", "shop"}, args...)...) }
	withTill := func() int {
		names := strings.Fields(kubectl("get", "pods", "-l", "app=till", "-o", "jsonpath={.items[*].spec.nodeName}"))
		return slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n != db && slices.Contains(names, n.Hostname()) })
	}
	// Both replicas may be on one node.
	kubectl("create", "poddisruptionbudget", "till", "--selector", "app=till", "--min-available", "1")
	s.withoutRefusal("a drain", func() {
		if withTill() < 0 {
			kubectl("drain", db.Hostname(), "--pod-selector", "app=till")
			kubectl("uncordon", db.Hostname())
		}
		drained := s.nodes[withTill()].Hostname()
		kubectl("drain", drained, "--ignore-daemonsets")
		kubectl("rollout", "status", "deployment/till")
		kubectl("uncordon", drained)
	})
	kubectl("delete", "poddisruptionbudget", "till")
}

// startPatientTill starts a till whose API waits 10 s for the database, and connects again if its connection breaks.
// stop fails the test if one of its sales is lost.
func (s *shop) startPatientTill() (till *salesLog, stop func()) {
	s.t.Helper()
	called, patient := time.Now(), *s
	// Its numbers differ from those of any till before it.
	patient.sales = s.sales.another("/patient", called.UnixMicro(), 12*time.Second)
	end := patient.sales.start(s.t)
	eventually(s.t, 2*time.Minute, "sales of the patient till", func() error { return patient.sales.selling(called) })
	return patient.sales, func() {
		patient.awaitSelling()
		end()
		patient.wantAllSales()
	}
}

// withoutPatientRefusal is withoutRefusal for work that moves the database, which a client has to wait for.
func (s *shop) withoutPatientRefusal(what string, work func()) {
	s.t.Helper()
	patient, stop := s.startPatientTill()
	began := time.Now()
	work()
	stop()
	s.wantNoRefusal(what, patient, began)
}

// drainDatabase drains the database's node, and returns when the database is ready on another.
func (s *shop) drainDatabase() {
	s.t.Helper()
	db := s.databaseNode(s.nodes[0])
	// Another node may have just booted, and ends its API connections once when its own server is ready.
	kubectl := func(args ...string) { s.on(db, append([]string{"kubectl", "-n", "shop"}, args...)...) }
	kubectl("create", "poddisruptionbudget", "till", "--selector", "app=till", "--min-available", "1") // both may be there
	kubectl("drain", db.Hostname(), "--ignore-daemonsets")
	kubectl("rollout", "status", "statefulset/db")
	kubectl("uncordon", db.Hostname())
	kubectl("delete", "poddisruptionbudget", "till")
	if s.databaseNode(db) == db {
		s.t.Fatalf("the drain has left the database on %s", db.Hostname())
	}
}

// upgradeInTurn rolls a binary through the site that differs only by bytes after its end.
func (s *shop) upgradeInTurn() {
	s.t.Helper()
	s.awaitWhole()
	s.withoutRefusal("an upgrade", func() {
		ctx, cancel := context.WithTimeout(s.t.Context(), 8*time.Minute)
		defer cancel()
		out, err := s.nodes[0].Exec(ctx, "sh", "-ec",
			"cp $(command -v atoll) /etc/next; echo next >>/etc/next; atoll upgrade --to /etc/next --yes 2>&1; rm /etc/next")
		if err != nil || !strings.Contains(out, "all 3 nodes run the new version") {
			s.t.Fatalf("the upgrade: %v\n%s", err, out)
		}
		s.awaitWhole()
	})
}

// stallLeadersAPI makes the leader's API unreachable on its own machine. The virtual IP stays until the leader hands over.
func (s *shop) stallLeadersAPI() {
	s.t.Helper()
	leader := s.vipHolder()
	process, err := leader.Status(s.t.Context())
	noError(s.t, err)
	nft := func(commands string) { // nodes have no nft in their PATH
		argv := append(inNetworkOf(process.PID), "nft", commands)
		if out, err := exec.CommandContext(s.t.Context(), argv[0], argv[1:]...).CombinedOutput(); err != nil {
			s.t.Fatalf("nft: %v\n%s", err, out)
		}
	}
	began := time.Now()
	nft("add table ip stall; add chain ip stall in { type filter hook input priority 0; }; " +
		"add rule ip stall in ip daddr 127.0.0.1 tcp dport 6443 tcp flags syn drop")
	released := s.awaitLogged(began, "no longer holds the site's address", leader)
	if yielded, ok := s.logged(began, "asking for the leadership", s.others(leader)...); !ok || released.Before(yielded) {
		s.t.Errorf("%s dropped the virtual IP before it handed over", leader.Hostname())
	}
	s.awaitLogged(began, "this server holds the site's address", s.others(leader)...)
	nft("delete table ip stall")
	s.awaitSelling()
	s.logf("the leader's API stalled: no sales for %v", s.sales.outages(began))
}

// slowDownLeader puts the leader behind a link of 400 ms, and heals the link when another server has the virtual IP.
func (s *shop) slowDownLeader() {
	s.t.Helper()
	leader, began := s.vipHolder(), time.Now()
	noError(s.t, leader.ShapeLAN(lab.Shape{To: lab.Quality{Delay: 400 * time.Millisecond}}))
	moved := s.awaitLogged(began, "this server holds the site's address", s.others(leader)...)
	s.on(s.others(leader)[0], "kubectl", "annotate", "--overwrite", "namespace", "shop", "slow="+leader.Hostname())
	noError(s.t, leader.HealLAN())
	s.awaitSelling()
	s.logf("the virtual IP left the slow link after %.1f s", moved.Sub(began).Seconds())
	s.awaitWhole()
}

// vipHolder returns the server that holds the virtual IP as the leader.
func (s *shop) vipHolder() (holder *lab.Node) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "a holder of the virtual IP", func() error {
		for _, holder = range s.nodes {
			var report status.Report
			out, _ := holder.Exec(s.t.Context(), "atoll", "status", "-o", "json") // the exit code is about any problem
			if json.Unmarshal([]byte(out), &report) == nil && report.Shared != nil && report.Shared.Here {
				return nil
			}
		}
		return errors.New("no server says so")
	})
	return holder
}

// logTimes returns when, after a time, the nodes logged a line with some text.
func (s *shop) logTimes(after time.Time, text string, nodes ...*lab.Node) (times []time.Time) {
	s.t.Helper()
	for _, n := range nodes {
		log, err := n.Logs()
		noError(s.t, err)
		times = append(times, stampsOf(log, after, text)...)
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}

// stampsOf reads the times of atoll's log, and of `kubectl logs --timestamps`.
func stampsOf(log string, after time.Time, text string) (times []time.Time) {
	for line := range strings.Lines(log) {
		if !strings.Contains(line, text) {
			continue
		}
		stamp, _, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
		if at, err := time.Parse(time.RFC3339, stamp); err == nil && at.After(after) {
			times = append(times, at)
		}
	}
	return times
}

func (s *shop) logged(after time.Time, text string, nodes ...*lab.Node) (first time.Time, found bool) {
	s.t.Helper()
	if times := s.logTimes(after, text, nodes...); len(times) > 0 {
		return times[0], true
	}
	return first, false
}

func (s *shop) awaitLogged(after time.Time, text string, nodes ...*lab.Node) (first time.Time) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, "a line in the log", func() error {
		var found bool
		if first, found = s.logged(after, text, nodes...); !found {
			return fmt.Errorf("no %q", text)
		}
		return nil
	})
	return first
}
