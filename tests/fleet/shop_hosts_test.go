package fleet_test

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The nodes share this machine's kernel. So their commands only leave files, and the test plays init and firmware.
const (
	hostUpdateScript = "#!/lab/bin/sh\necho run >>/etc/update-runs\n" +
		"if [ -e /etc/update-fails ]; then echo 'E: no mirror'; exit 100; fi\n: >/run/reboot-required\n"
	hostRebootScript = "#!/lab/bin/sh\n: >/run/reboot-asked\n"
)

func openShopForHostUpdates(t *testing.T) *shop {
	t.Helper()
	return openShop(t, shopOptions{plainDisks: true, beforeStart: func(n *lab.Node) { allowHostUpdates(t, n) }})
}

func allowHostUpdates(t *testing.T, n *lab.Node) {
	t.Helper()
	noError(t, n.WriteFile("/etc/atoll/config.yaml.d/host.yaml", []byte("host-update-command: /etc/update\n"), 0o600))
	noError(t, n.WriteFile("/etc/update", []byte(hostUpdateScript), 0o755))
	noError(t, n.WriteFile("/sbin/reboot", []byte(hostRebootScript), 0o755))
}

func TestShopSellsThroughAHostUpdate(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := openShopForHostUpdates(t)
	database, began := s.databaseNode(s.nodes[0]), time.Now()
	var rebooted []*lab.Node
	patient, stop := s.startPatientTill()
	out, err := s.updateHosts(func(n *lab.Node) {
		if got := s.cordoned(); got != n.Hostname() {
			t.Errorf("%s reboots while %q is cordoned", n.Hostname(), got)
		}
		if list := s.on(n, "volume", "list"); !threeCurrentCopies.MatchString(list) {
			t.Errorf("%s reboots with these copies: %s", n.Hostname(), list)
		}
		if list := s.hub.atoll("fleet", "host", "list", "--reboot-pending"); !strings.Contains(list, " "+n.Hostname()+" ") {
			t.Errorf("the hub does not list the pending reboot of %s: %s", n.Hostname(), list)
		}
		addresses, err := n.Exec(t.Context(), "ip", "addr")
		noError(t, err)
		s.reboot(n)
		if rebooted = append(rebooted, n); strings.Contains(addresses, s.vip.String()+"/") {
			s.logf("%s held the virtual IP", n.Hostname())
		}
	})
	if err != nil || len(rebooted) != 3 || rebooted[2] != database {
		t.Fatalf("%d reboots, of which the database's should be the last: %v\n%s", len(rebooted), err, out)
	}
	stop()
	s.wantNoRefusal("a host update", patient, began)
	s.logf("the till that waits 2 s had no sales for %v", s.sales.outages(began))
	s.wantHostsSettled(3)

	for _, n := range s.nodes {
		noError(t, n.WriteFile("/etc/update-fails", nil, 0o600))
	}
	out, err = s.updateHosts(func(n *lab.Node) { t.Fatalf("%s reboots after a failure", n.Hostname()) })
	if err == nil || !strings.Contains(out, "exit status 100: E: no mirror") || !strings.Contains(out, "Halted") {
		t.Errorf("a failing command: %v", err)
	}
	s.wantHostsSettled(4)
}

func TestShopFinishesAHostUpdateAfterAPowerCut(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := openShopForHostUpdates(t)
	_, err := s.updateHosts(func(n *lab.Node) {
		if got := s.cordoned(); got != n.Hostname() {
			t.Fatalf("%s reboots while %q is cordoned", n.Hostname(), got)
		}
		for _, n := range s.nodes { // the other nodes need no reboot
			noError(t, n.WriteFile("/etc/update", []byte("#!/lab/bin/sh\necho run >>/etc/update-runs\n"), 0o755))
			noError(t, n.CutWAN())
		}
		s.kill(s.nodes...)
		s.start(s.nodes...)
		s.awaitWhole()
		eventually(t, time.Minute, "the end of the cordon, without the hub", func() error {
			if got := s.cordoned(); got != "" {
				return errors.New(got)
			}
			return nil
		})
		for _, n := range s.nodes {
			noError(t, n.HealWAN())
		}
	})
	noError(t, err)
	s.wantHostsSettled(3)
}

// reboot plays init and the firmware.
func (s *shop) reboot(n *lab.Node) {
	s.t.Helper()
	noError(s.t, n.Stop(s.t.Context()))
	s.kill(n)
	s.start(n)
}

// updateHosts runs the user's command, and calls reboot for each node that asks for one.
func (s *shop) updateHosts(reboot func(*lab.Node)) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 6*time.Minute)
	args := append(slices.Clone(s.hub.in), cmp.Or(s.hub.binary, binary(s.t)), "fleet", "host", "update", "--site", shopName, "--reason", "patches", "--yes", "--wait")
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "ATOLL_FLEET_KUBECONFIG="+s.hub.kubeconfig())
	var out []byte
	var err error
	ended := make(chan struct{})
	s.logf("the host update begins")
	go func() { out, err = cmd.CombinedOutput(); close(ended) }()
	defer func() { cancel(); <-ended; s.logf("%s", out) }()
	for {
		select {
		case <-ended:
			return string(out), err
		case <-time.After(time.Second):
		}
		for _, n := range s.nodes {
			if _, err := n.Exec(ctx, "rm", "/run/reboot-asked"); err == nil {
				s.logf("%s reboots", n.Hostname())
				reboot(n)
			}
		}
	}
}

func (s *shop) cordoned() string {
	s.t.Helper()
	return strings.TrimSpace(s.on(s.nodes[0], "kubectl", "get", "nodes", "-o", "jsonpath={.items[?(@.spec.unschedulable)].metadata.name}"))
}

// wantHostsSettled also checks how often the command has run in the whole shop.
func (s *shop) wantHostsSettled(runs int) {
	s.t.Helper()
	got := 0
	for _, n := range s.nodes {
		text, err := n.ReadFile("/etc/update-runs")
		noError(s.t, err)
		got += strings.Count(string(text), "run")
	}
	if cordoned := s.cordoned(); got != runs || cordoned != "" {
		s.t.Errorf("the command has run %d times, want %d; cordoned: %q", got, runs, cordoned)
	}
	if list := s.hub.atoll("fleet", "host", "list"); strings.Count(list, " no ") != 3 || strings.Contains(list, "unknown") {
		s.t.Errorf("want three kernels without a pending reboot:\n%s", list)
	}
	s.awaitSelling()
	s.awaitTrading(shopName)
	s.wantAllSales()
}
