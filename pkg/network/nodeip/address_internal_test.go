package nodeip

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/netnstest"
)

// isolated returns a tracker and a network namespace without interfaces.
func isolated(t *testing.T) (*netnstest.Namespace, *Tracker) {
	dir := t.TempDir()
	tracker := New(Config{
		VIPs: func() []netip.Addr { return nil }, AddressFile: filepath.Join(dir, "address"), HomeFile: filepath.Join(dir, "interface"),
	}, slog.New(slog.DiscardHandler))
	return netnstest.New(t, "node"), tracker
}

// addUplink adds an interface with an address, and a default route if router is set.
func addUplink(name, address, router string, metric int) error {
	link := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name}}
	addr, err := netlink.ParseAddr(address)
	if err != nil {
		return err
	}
	if err := errors.Join(netlink.LinkAdd(link), netlink.AddrAdd(link, addr), netlink.LinkSetUp(link)); err != nil || router == "" {
		return err
	}
	return netlink.RouteAdd(&netlink.Route{LinkIndex: link.Index, Gw: net.ParseIP(router), Priority: metric})
}

// After a power cut another uplink is up before the LAN. The node waits for the LAN.
func TestNodeWaitsForHomeUplink(t *testing.T) {
	ns, tracker := isolated(t)
	modem, lan := netip.MustParseAddr("100.64.0.2"), netip.MustParseAddr("192.0.2.7")
	err := ns.Do(func() error {
		if err := addUplink("printer0", "10.0.0.1/24", "", 0); err != nil {
			return err
		}
		if tracker.checkUplink(netip.MustParseAddr("10.0.0.1")) == nil {
			t.Error("the first start does not wait for a router")
		}
		if err := addUplink("modem0", "100.64.0.2/24", "100.64.0.1", 700); err != nil {
			return err
		}
		if err := tracker.checkUplink(modem); err != nil {
			t.Errorf("at the first start any uplink with a router will do: %v", err)
		}
		tracker.saveHome(uplink{"lan0", netip.PrefixFrom(lan, 24)})
		added := make(chan error, 1)
		time.AfterFunc(1200*time.Millisecond, func() {
			added <- ns.Do(func() error { return addUplink("lan0", "192.0.2.7/24", "", 0) })
		})
		addr, err := tracker.await(t.Context())
		if addr != lan {
			t.Errorf("the node's address is %v", addr)
		}
		return errors.Join(err, <-added)
	})
	checktest.NoError(t, err)
}

// The LAN is down for a long time, the node moves to a modem, and the LAN comes back.
func TestANodeComesHome(t *testing.T) {
	ns, tracker := isolated(t)
	modem, lan := netip.MustParseAddr("100.64.0.2"), netip.MustParseAddr("192.0.2.7")
	err := ns.Do(func() error {
		if err := errors.Join(addUplink("modem0", "100.64.0.2/24", "100.64.0.1", 700), addUplink("lan0", "192.0.2.7/24", "", 0)); err != nil {
			return err
		}
		tracker.saveAddress(lan)
		lan0, err := netlink.LinkByName("lan0")
		if err != nil {
			return err
		}
		addr, err := netlink.ParseAddr("192.0.2.7/24")
		if err != nil {
			return err
		}
		if err := netlink.AddrDel(lan0, addr); err != nil {
			return err
		}
		tracker.addr = modem
		tracker.saveAddress(modem)
		if err := tracker.checkUplink(modem); err != nil {
			t.Errorf("a start on the uplink to which the node has gone: %v", err)
		}
		if v, err := tracker.observe(0); err != nil || v.next.IsValid() {
			t.Errorf("the LAN is dead: %+v, %v", v, err)
		}
		if err := netlink.AddrAdd(lan0, addr); err != nil {
			return err
		}
		if v, err := tracker.observe(0); err != nil || v.next != lan {
			t.Errorf("the LAN is back: %+v, %v", v, err)
		}
		if got, err := tracker.Candidate(); err != nil || got != lan {
			t.Errorf("the next start is with %v, %v", got, err)
		}
		return nil
	})
	checktest.NoError(t, err)
}

// A new kernel renames the interface, and a new router assigns another address.
func TestHomeByAnotherName(t *testing.T) {
	ns, tracker := isolated(t)
	err := ns.Do(func() error {
		if err := addUplink("enp1s0", "192.0.2.9/24", "192.0.2.1", 100); err != nil {
			return err
		}
		tracker.saveHome(uplink{"eth0", netip.MustParsePrefix("192.0.2.7/24")})
		now := netip.MustParseAddr("192.0.2.9")
		if err := tracker.checkUplink(now); err != nil {
			t.Error(err)
		}
		tracker.saveAddress(now)
		if home, err := tracker.home(); err != nil || home.name != "enp1s0" {
			t.Errorf("the home is %v, %v", home, err)
		}
		return nil
	})
	checktest.NoError(t, err)
}

// The addresses of container bridges and tunnels are not candidates.
func TestNoAddressOfAContainerNetwork(t *testing.T) {
	ns, tracker := isolated(t)
	err := ns.Do(func() error {
		if err := errors.Join(addUplink("docker0", "172.17.0.1/16", "", 0), addUplink("br-0123456789ab", "172.18.0.1/16", "", 0), addUplink("tailscale0", "100.100.0.1/32", "", 0)); err != nil {
			return err
		}
		if addr, err := tracker.Candidate(); !errors.Is(err, ErrNoAddress) {
			t.Errorf("%v, %v", addr, err)
		}
		return nil
	})
	checktest.NoError(t, err)
}
