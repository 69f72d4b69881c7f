package hostnet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/hostnet/firewall"
	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
	"github.com/atollhq/atoll/pkg/network/netnstest"
)

func TestManualHasTheList(t *testing.T) {
	var rows strings.Builder
	for _, e := range List() {
		fmt.Fprintf(&rows, "| `%s` | %s | %s | %s |\n", e.ID, e.Objects, e.Owner, e.Repair)
	}
	const page = "docs/reference/host-network.md"
	if !strings.Contains(string(checktest.Must(os.ReadFile("../../../"+page))), "---|\n"+rows.String()+"\n") {
		t.Errorf("%s needs these rows:\n%s", page, &rows)
	}
}

func TestLedger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLedger(slog.New(slog.DiscardHandler))
		report := l.Reporter(Forwarding)
		report(nil, errors.New("read-only"))
		brief := l.Problems()
		time.Sleep(faultGrace)
		if len(brief) != 0 || len(l.Problems()) != 1 {
			t.Errorf("at once: %v; later: %v", brief, l.Problems())
		}
		for range 100 {
			report([]string{"a sysctl"}, nil)
		}
		if len(l.Problems()) != 0 || len(l.Notes()) != 1 || l.Repairs(Forwarding) != 100 || len(l.events) != announceBurst {
			t.Errorf("%v, %v, %d repairs, %d events", l.Problems(), l.Notes(), l.Repairs(Forwarding), len(l.events))
		}
		time.Sleep(noteFor)
		if len(l.Notes()) != 0 {
			t.Errorf("the note stays: %v", l.Notes())
		}
	})
}

func TestKeeperTellsDamageFromOwnWrites(t *testing.T) {
	ns, bin, hostNFT := netnstest.New(t, "node"), t.TempDir(), checktest.Must(exec.LookPath("nft"))
	// Like the bundled nft, this one runs under another process name.
	checktest.NoError(t, os.Symlink(hostNFT, filepath.Join(bin, "loader")))
	checktest.NoError(t, os.WriteFile(filepath.Join(bin, "nft"), []byte("#!/bin/sh\nexec loader \"$@\"\n"), 0o755))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	write := func() {
		ns.NFT("add table ip t; add chain ip t c { type filter hook forward priority 0; }; flush chain ip t c; add rule ip t c accept")
	}
	write()
	want := ns.NFT("list ruleset")
	cfg := NewConfig(slog.New(slog.DiscardHandler))
	cfg.Tables[ServiceTable] = Table{Name: IP("t"), Chain: "c", Component: "owner", Rewrite: write}
	cfg.Ready = func(component string) bool { return component == "owner" }
	cfg.VirtualIPs = func() map[netip.Addr]time.Time { return nil }
	cfg.Firewall = firewall.Config{PodRange: netip.MustParsePrefix("10.42.0.0/16")}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ready, done := make(chan struct{}), make(chan error, 1)
	go func() { done <- ns.Do(func() error { return New(cfg).Run(ctx, func() { close(ready) }) }) }()
	select {
	case <-ready:
	case err := <-done:
		t.Fatal(err)
	}
	defer func() { cancel(); checktest.NoError(t, <-done) }()
	run := func(argv ...string) { checktest.NoError(t, ns.Do(exec.Command(argv[0], argv[1:]...).Run)) }
	damages := [][]string{
		{hostNFT, "flush ruleset"}, {hostNFT, "insert rule ip t c counter"}, {hostNFT, "add chain ip t c { policy drop; }"},
		{hostNFT, "add table ip t { flags dormant; }"}, {"nft", "flush ruleset"},
	}
	for i, damage := range damages {
		run(damage...)
		checktest.Eventually(t, damage[1], func() bool { return cfg.Ledger.Repairs(ServiceTable) == i+1 })
		if got := ns.NFT("list ruleset"); got != want {
			t.Errorf("after %s:\n%s", damage[1], got)
		}
	}
	run("nft", "add rule ip t c counter")
	for i := range 2 { // the second repair shows that a whole pass has followed the write
		run("ip", "link", "set", "lo", "down")
		checktest.Eventually(t, "lo", func() bool { return cfg.Ledger.Repairs(Loopback) == i+1 })
	}
	if got := ns.NFT("list ruleset"); got == want {
		t.Error("the component's own write was undone")
	}
}

func FuzzParseSandbox(f *testing.F) {
	f.Add([]byte(`{"config":"e30=","result":{"interfaces":[{"name":"veth1"}],"ips":[{"address":"10.42.0.2/24","gateway":"10.42.0.1"}]}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if s, err := parseSandbox(data); err == nil && (!s.addr.Is4() || !s.gateway.Is4()) {
			t.Errorf("accepted %s with %s and %s", s, s.addr, s.gateway)
		}
	})
}

// BenchmarkIdleMinute runs the polls and the sweep of one minute, on a node without pods or a host firewall.
func BenchmarkIdleMinute(b *testing.B) {
	cfg := NewConfig(slog.New(slog.DiscardHandler))
	cfg.Ready, cfg.Pods.AddressDir = func(string) bool { return true }, b.TempDir()
	cfg.VirtualIPs, cfg.FurtherAddresses = func() map[netip.Addr]time.Time { return nil }, func() []netip.Addr { return nil }
	checktest.NoError(b, netnstest.New(b, "node").Do(func() error {
		rules := checktest.Must(ruleset.Open())
		defer rules.Close()
		checks := New(cfg).checks(rules)
		for b.Loop() {
			for pass := range sweepEvery / pollEvery {
				for _, c := range checks {
					if pass > 0 && c.on&onPoll == 0 {
						continue
					}
					if _, err := c.run(b.Context()); err != nil {
						return err
					}
				}
			}
		}
		return nil
	}))
}

func TestServiceRoute(t *testing.T) {
	ns := netnstest.New(t, "node")
	repair := serviceRoute(netip.MustParsePrefix("10.43.0.0/16"), netip.MustParseAddr("192.0.2.2"))
	const direct = "10.43.0.10 dev lan src 192.0.2.2"
	for _, step := range []struct {
		script, want string
		repairs      int
	}{
		{"ip link add lan type bridge; ip link set lan up", "unreachable", 0},
		{"ip addr add 192.0.2.2/24 dev lan", direct, 0},
		{"true", direct, 0},
		{"ip route flush table default", direct, 1},
		{"ip route replace blackhole 10.43.0.0/16 table default metric 1043", direct, 1},
		{"ip link set lan down", "unreachable", 0},
		{"ip link set lan up", direct, 0},
		{"ip route add default via 192.0.2.1", "via 192.0.2.1", 0},
	} {
		var repaired []string
		var route []byte
		checktest.NoError(t, ns.Do(exec.Command("sh", "-ec", step.script).Run))
		checktest.NoError(t, ns.Do(func() (err error) {
			repaired, err = repair(t.Context())
			route, _ = exec.Command("ip", "route", "get", "10.43.0.10").CombinedOutput() // fails without a route
			return err
		}))
		if len(repaired) != step.repairs || !strings.Contains(strings.Replace(string(route), " table default", "", 1), step.want) {
			t.Errorf("after %s: repaired %v, route %s", step.script, repaired, route)
		}
	}
}
