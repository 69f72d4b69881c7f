package fleet_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// poweredShop has NUT's upsd and its driver dummy-ups on the router.
type poweredShop struct {
	*shop
	nut, dir   string
	stopDriver func()
}

// TestShopPower takes a shop through power failures behind a UPS, and then gives one file system an error.
func TestShopPower(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.NUT)
	s := &poweredShop{nut: os.Getenv("ATOLL_NUT"), dir: t.TempDir()}
	if s.nut == "" {
		t.Skip("needs ATOLL_NUT, a directory with Debian's nut-server unpacked; `scripts/soak shop` makes one")
	}
	s.shop = openShop(t, shopOptions{})
	s.installUPS()
	s.mainsReturns()
	s.batteryRunsOut()
	s.upsFallsSilent()
	s.fileSystemError()
}

func (s *poweredShop) runNUT(program string, args ...string) (stop func()) {
	command := exec.Command("nsenter", append([]string{"--net=" + s.sales.netns, s.nut + "/lib/nut/" + program, "-F", "-u", "root"}, args...)...)
	libraries, err := filepath.Glob(s.nut + "/*/*-linux-gnu")
	noError(s.t, err)
	more, err := filepath.Glob(s.nut + "/usr/lib/*-linux-gnu")
	noError(s.t, err)
	// The host's C library must win over the unpacked one.
	path := "/lib/" + filepath.Base(more[0]) + ":" + strings.Join(append(libraries, more...), ":")
	command.Env = []string{"NUT_CONFPATH=" + s.dir, "NUT_STATEPATH=" + s.dir, "NUT_ALTPIDPATH=" + s.dir, "LD_LIBRARY_PATH=" + path}
	command.Stderr = s.t.Output()
	noError(s.t, command.Start())
	stop = sync.OnceFunc(func() { _, _ = command.Process.Kill(), command.Wait() })
	s.t.Cleanup(stop)
	return stop
}

func (s *poweredShop) setUPS(status string) {
	s.logf("the UPS says %s", status)
	noError(s.t, os.WriteFile(s.dir+"/shop.seq", []byte("ups.status: "+status+"\n"), 0o600))
}

func (s *poweredShop) installUPS() {
	out, err := exec.Command("nsenter", "--net="+s.sales.netns, "ip", "-4", "-brief", "address", "show", "lan").Output()
	noError(s.t, err)
	router, _, _ := strings.Cut(strings.Fields(string(out))[2], "/")
	for name, content := range map[string]string{
		"ups.conf": "pollinterval = 1\n[shop]\ndriver = dummy-ups\nport = shop.seq\n", "upsd.conf": "MAXCONN 64\nLISTEN " + router + "\n", "upsd.users": "",
	} {
		noError(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(content), 0o600))
	}
	s.setUPS("OL")
	s.stopDriver = s.runNUT("dummy-ups", "-a", "shop")
	s.runNUT("upsd")
	s.work.commit("A UPS", map[string]string{
		"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + fmt.Sprintf("  ups: {server: %s, name: shop}\n", router),
	})
	s.release = s.work.push()
	s.awaitTrading(shopName)
}

// drainBattery returns when PostgreSQL has exited with status 0. From the second stop on, the kubelet may report its
// restart backoff as the container's state, and the exit as the last state.
func (s *poweredShop) drainBattery() {
	s.setUPS("OB LB")
	const states = "{range .status.containerStatuses[*]}{.state.*.reason},{.lastState.terminated.reason}{end}"
	s.awaitScript(s.nodes[0], "atoll kubectl -n shop get pod db-0 -o 'jsonpath="+states+"' | "+
		"grep -e ^Completed, -e ^CrashLoopBackOff,Completed")
	s.logf("PostgreSQL has stopped")
}

func (s *poweredShop) wantCleanStart() {
	s.awaitSelling()
	s.logf("the shop sells")
	s.wantAllSales()
	s.awaitScript(s.nodes[0], "atoll kubectl -n shop logs db-0 | tail -n 1 | grep -v 'is shut down'")
	s.wantText(s.inShopNamespace("logs", "db-0"), "database system was shut down at") // "was interrupted" after a crash
}

func (s *poweredShop) mainsReturns() {
	s.setUPS("OB DISCHRG")
	s.awaitVerdict(s.nodes[1], wire.AtRisk, "OnBattery", "on battery")
	s.release = s.pushTill("2")
	s.hubSays(`till .*the UPS is on battery`, "fleet", "site", "show", shopName)
	s.rescuer("reboot").isRefused(s.t, "on battery", "site", "reboot", shopName+"/"+s.nodes[2].Hostname(), "--dry-run")
	s.hook.await("firing", "TradeAtRisk", "on battery")
	s.awaitSelling()

	s.drainBattery()
	s.awaitVerdict(s.nodes[2], wire.CannotTrade, "LowBattery", "battery is low")
	s.hook.await("firing", "CannotTrade", "battery is low")
	s.awaitScript(s.nodes[0], "[ $(atoll kubectl -n shop get pods | grep -c Completed) = 3 ]")
	s.wantRefusals()
	s.statusOf(s.nodes[0])

	s.setUPS("OL CHRG LB")
	s.wantCleanStart()
	s.awaitTrading(shopName)
	s.awaitVerdict(s.nodes[0], wire.CanTrade, "", "passes")
}

func (s *poweredShop) batteryRunsOut() {
	s.drainBattery()
	s.kill(s.nodes...)
	s.setUPS("FSD OL LB")
	s.start(s.nodes...)
	s.wantCleanStart()
}

func (s *poweredShop) upsFallsSilent() {
	s.drainBattery()
	s.stopDriver()
	s.wantCleanStart()
	s.awaitVerdict(s.nodes[0], wire.AtRisk, "UPSFault", "does not answer")
	s.setUPS("OL")
	s.runNUT("dummy-ups", "-a", "shop")
}

func (s *poweredShop) fileSystemError() {
	n := s.nodes[1]
	s.scriptSays(n, "mount -o remount,errors=continue /var", "exit 0")
	noError(s.t, n.FailDisk())
	s.hook.await("firing", "DiskFailing", "on node "+n.Hostname())
	s.awaitVerdict(n, wire.AtRisk, "DiskFailing", "has recorded 1 error")
	s.awaitSelling()
}
