package fleet_test

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	printerHardware = "02:00:00:00:00:50"
	tillOnTheLAN    = "apiVersion: v1\nkind: Service\nmetadata: {name: lan}\n" +
		"spec: {type: LoadBalancer, selector: {app: till}, ports: [{port: 8100, targetPort: 8080}]}\n"
)

// openShopWithoutVIPFlag opens a shop of one server whose only virtual IP is that of its SiteSettings.
func openShopWithoutVIPFlag(t *testing.T, spareNodes int) *shop {
	t.Helper()
	return openShop(t, shopOptions{plainDisks: true, oneNode: true, spareNodes: spareNodes, vipInSettings: true, beforeStart: func(n *lab.Node) {
		noError(t, n.WriteFile("/etc/atoll/config.yaml", []byte("hub-allow: [reboot]\n"), 0o600))
	}})
}

// A shop grows to three servers. Its till keeps selling at the first address through a deleted line, a move, and the
// loss and replacement of the first server, until the address is released, and again after the undo of that.
func TestShopGrowsAndKeepsItsVirtualIP(t *testing.T) {
	tier.Soak(t, 7*time.Minute)
	s := openShopWithoutVIPFlag(t, 2)
	n1, n2, n3 := s.nodes[0], s.site.Node(2), s.site.Node(3)
	old, moved, ca, began := s.vip.String(), s.lanAddress(90), s.ingressCA(), time.Now()
	s.addServers(n2)
	s.awaitVerdict(n1, wire.AtRisk, "TooFewVoters", "only n1 votes")
	s.addServers(n3)
	s.awaitThreeVoters()
	s.awaitHubVerdict(wire.CanTrade, "", "")
	s.logf("while growing, no sales for %v", s.sales.outages(began))

	began = time.Now()
	s.work.commit("A Service on the LAN", map[string]string{"apps/till/lan.yaml": tillOnTheLAN})
	expectMatch(t, s.pushAddresses(""), "changes from "+old+" to none")
	s.awaitVerdict(n2, wire.AtRisk, "VirtualIPRetained", "still answers on "+old)
	s.awaitTrading(shopName)
	s.pushAddresses("virtualIP: " + moved.String())
	s.awaitHubVerdict(wire.AtRisk, "VirtualIPRetained", "is now "+moved.String())
	bothAnswer := func() {
		for _, address := range []netip.Addr{moved, s.vip} {
			s.awaitTLS(address, ca)
			s.awaitAnswer(address.String()+":8100", true)
		}
	}
	bothAnswer()
	s.wantNoOutageSince(began)

	s.sellWithout(n1)
	bothAnswer()
	noError(t, n1.Blank(t.Context()))
	s.addServers(n1)
	s.awaitThreeVoters()

	// The replacement has never seen the old address in force, and now has no other server to ask.
	s.kill(s.nodes...)
	s.start(n1)
	s.awaitAnswer(old+":80", true)
	s.start(n2, n3)
	s.awaitSelling()
	bothAnswer()
	s.wantAllSales()

	unplug := s.plugPrinter(moved)
	s.awaitShown(shopName, "Verdict: .*"+printerHardware)
	s.awaitStatusText(s.others(s.vipHolder())[0], printerHardware+", uses the virtual IP "+moved.String())
	unplug()
	s.awaitHubVerdict(wire.AtRisk, "VirtualIPRetained", old)

	expectMatch(t, s.pushAddresses(fmt.Sprintf("virtualIP: %s\n  releasedVirtualIPs: [%s]", moved, old)), old+" is released")
	s.awaitHubVerdict(wire.CanTrade, "", "")
	s.awaitAnswer(old+":80", false)
	s.awaitTLS(moved, ca)

	s.hub.atoll("fleet", "rollout", "undo", "--reason", "a till was forgotten", s.release)
	s.awaitHubVerdict(wire.AtRisk, "VirtualIPRetained", old)
	bothAnswer()
	s.awaitSelling()
}

// The verdict names a pushed address that is unusable, a printer on the working one, and a change of subnet.
func TestShopNamesVirtualIPTrouble(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	s := openShopWithoutVIPFlag(t, 0)
	n1, began := s.nodes[0], time.Now()
	const healthy, unhealthy = `settings +healthy`, `settings +(progressing|degraded|failed|rolledBack)`
	unplug := s.plugPrinter(s.lanAddress(50))
	for _, bad := range [][2]string{{s.lanAddress(50).String(), printerHardware}, {"192.0.2.9", "not a host address in the servers' subnet"}} {
		expectMatch(t, s.pushAddresses("virtualIP: "+bad[0]), fmt.Sprintf("changes from %s to %s", s.vip, bad[0]))
		s.awaitShown(shopName, `settings +rolledBack .*`+bad[1])
		s.awaitVerdict(n1, wire.AtRisk, "VirtualIPRefused", bad[1])
	}
	unplug()
	s.pushAddresses("virtualIP: " + s.vip.String())
	s.awaitHubVerdict(wire.CanTrade, "", "")
	s.awaitShown(shopName, healthy)
	s.wantNoOutageSince(began)

	unplug = s.plugPrinter(s.vip)
	s.awaitVerdict(n1, wire.AtRisk, "VirtualIPConflict", printerHardware)
	s.logf("%s", s.awaitShown(shopName, unhealthy))
	s.kill(n1)
	s.start(n1)
	s.awaitVerdict(n1, wire.CannotTrade, "VirtualIPConflict", printerHardware)
	unplug()
	s.awaitSelling()
	s.awaitHubVerdict(wire.CanTrade, "", "")
	s.awaitShown(shopName, healthy)

	// The new subnet is the upper half of the old one, so that the lab's routes to the hub stay valid.
	router, moved := s.lanAddress(129), s.lanAddress(200)
	s.inRouter(fmt.Sprintf("ip addr add %s/25 dev lan; ip addr del %s/24 dev lan; ip route add unreachable %s/25", router, s.lanAddress(1), s.lanAddress(0)))
	_, err := n1.Exec(t.Context(), "sh", "-ec",
		fmt.Sprintf("ip addr flush dev eth0; ip addr add %s/25 dev eth0; ip route replace default via %s", s.lanAddress(130), router))
	noError(t, err)
	s.awaitHubVerdict(wire.CannotTrade, "VirtualIPOutsideSubnet", s.lanAddress(128).String()+"/25")
	s.awaitAnswer(s.vip.String()+":80", false)
	s.logf("%s", s.awaitShown(shopName, unhealthy))
	s.pushAddresses(fmt.Sprintf("virtualIP: %s\n  releasedVirtualIPs: [%s]", moved, s.vip))
	s.logf("%s", s.awaitShown(shopName, s.release))
	s.awaitAnswer(moved.String()+":80", true)
	s.logf("the new address answers:\n%s", s.awaitShown(shopName, healthy))
	s.awaitHubVerdict(wire.CanTrade, "", "")

	s.work.git("rm", "-rq", "apps/settings")
	s.work.commit("Remove the settings", nil)
	expectMatch(t, s.work.git("push", "hub", "main"), fmt.Sprintf("changes from %s to none", moved))
	s.awaitHubVerdict(wire.AtRisk, "VirtualIPRetained", "no virtual IP is set")
	s.awaitAnswer(moved.String()+":80", true)
}

// pushAddresses pushes SiteSettings with these lines about the virtual IP, and returns what the push prints.
func (s *shop) pushAddresses(lines string) string {
	s.t.Helper()
	s.work.commit("Change the virtual IP", map[string]string{"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + "  " + lines + "\n"})
	out := s.work.git("push", "hub", "main")
	s.logf("%s", out)
	s.release = s.work.released(out)
	return out
}

func (s *shop) lanAddress(host byte) netip.Addr {
	address := s.vip.As4()
	address[3] = host
	return netip.AddrFrom4(address)
}

// awaitAnswer waits until a port accepts connections from the LAN, or until it does not.
func (s *shop) awaitAnswer(hostPort string, want bool) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, fmt.Sprintf("%s answering: %v", hostPort, want), func() error {
		conn, err := dialIn(s.sales.netns, hostPort)
		if err == nil {
			_ = conn.Close()
		}
		if (err == nil) != want {
			return errors.Join(errors.New("not yet"), err)
		}
		return nil
	})
}

func (s *shop) wantNoOutageSince(began time.Time) {
	s.t.Helper()
	if outages := s.sales.outages(began); len(outages) > 0 {
		s.t.Errorf("no sales for %v", outages)
	}
	s.logf("%d of %d sales were refused", len(s.sales.refused(began)), len(s.sales.since(began)))
}

func (s *shop) inRouter(script string) {
	s.t.Helper()
	runOnHost(s.t, "nsenter", "--net="+s.sales.netns, "sh", "-ec", script)
}

// plugPrinter connects a device to the switch that only answers for its address, and announces nothing.
func (s *shop) plugPrinter(address netip.Addr) (unplug func()) {
	s.t.Helper()
	printer := exec.CommandContext(s.t.Context(), "sleep", "3600")
	printer.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	noError(s.t, printer.Start())
	s.t.Cleanup(func() { _ = printer.Wait() }) // killed with the test's context
	s.inRouter(fmt.Sprintf(`ip link add printer type veth peer name eth0 address %s netns %d; ip link set printer master lan up
		nsenter -t %[2]d -n sh -ec 'ip addr add %[3]s/24 dev eth0; ip link set eth0 up'`, printerHardware, printer.Process.Pid, address))
	return func() { s.inRouter("ip link del printer") }
}
