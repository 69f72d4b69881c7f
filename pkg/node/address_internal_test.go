package node

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/netnstest"
)

// box is a node in a network namespace without any interface.
func box(t *testing.T) (*netnstest.Namespace, *Node) {
	n := New(config.Config{DataDir: t.TempDir()}, time.Now(), slog.New(slog.DiscardHandler))
	if err := os.MkdirAll(filepath.Dir(n.paths.HomeUplink), 0o755); err != nil {
		t.Fatal(err)
	}
	return netnstest.New(t, "box"), n
}

// addLine adds an interface with an address, and with a default route when there is a router.
func addLine(name, address, router string, metric int) error {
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

// After a power cut another line of the machine is there before the LAN is: the node waits for the LAN.
func TestANodeWaitsForItsLine(t *testing.T) {
	ns, n := box(t)
	modem, lan := netip.MustParseAddr("100.64.0.2"), netip.MustParseAddr("192.0.2.7")
	err := ns.Do(func() error {
		if err := addLine("printer0", "10.0.0.1/24", "", 0); err != nil {
			return err
		}
		if n.onOtherLine(netip.MustParseAddr("10.0.0.1")) == nil {
			t.Error("the first start does not wait for a router")
		}
		if err := addLine("modem0", "100.64.0.2/24", "100.64.0.1", 700); err != nil {
			return err
		}
		if err := n.onOtherLine(modem); err != nil {
			t.Errorf("at the first start any line with a router will do: %v", err)
		}
		n.rememberHome(line{"lan0", netip.PrefixFrom(lan, 24)})
		added := make(chan error, 1)
		time.AfterFunc(1200*time.Millisecond, func() {
			added <- ns.Do(func() error { return addLine("lan0", "192.0.2.7/24", "", 0) })
		})
		addr, err := n.awaitAddress(t.Context())
		if addr != lan {
			t.Errorf("the node's address is %v", addr)
		}
		return errors.Join(err, <-added)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// The LAN is dead for long, the node goes on with a modem, and the LAN comes back.
func TestANodeComesHome(t *testing.T) {
	ns, n := box(t)
	modem, lan := netip.MustParseAddr("100.64.0.2"), netip.MustParseAddr("192.0.2.7")
	err := ns.Do(func() error {
		if err := errors.Join(addLine("modem0", "100.64.0.2/24", "100.64.0.1", 700), addLine("lan0", "192.0.2.7/24", "", 0)); err != nil {
			return err
		}
		n.rememberAddress(lan)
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
		n.addr = modem
		n.rememberAddress(modem)
		if err := n.onOtherLine(modem); err != nil {
			t.Errorf("a start on the line to which the node has gone: %v", err)
		}
		if v, err := n.lookAtLAN(0); err != nil || v.next.IsValid() {
			t.Errorf("the LAN is dead: %+v, %v", v, err)
		}
		if err := netlink.AddrAdd(lan0, addr); err != nil {
			return err
		}
		if v, err := n.lookAtLAN(0); err != nil || v.next != lan {
			t.Errorf("the LAN is back: %+v, %v", v, err)
		}
		if got, err := n.nodeAddress(); err != nil || got != lan {
			t.Errorf("the next start is with %v, %v", got, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A new kernel calls a network card otherwise; another router gives another address; a cable goes into another socket.
func TestHomeByAnotherName(t *testing.T) {
	ns, n := box(t)
	err := ns.Do(func() error {
		if err := addLine("enp1s0", "192.0.2.9/24", "192.0.2.1", 100); err != nil {
			return err
		}
		n.rememberHome(line{"eth0", netip.MustParsePrefix("192.0.2.7/24")})
		now := netip.MustParseAddr("192.0.2.9")
		if err := n.onOtherLine(now); err != nil {
			t.Error(err)
		}
		n.rememberAddress(now)
		if home, err := n.home(); err != nil || home.name != "enp1s0" {
			t.Errorf("the home is %v, %v", home, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// What containers and tunnels have is no address of a node.
func TestNoAddressOfAContainerNetwork(t *testing.T) {
	ns, n := box(t)
	err := ns.Do(func() error {
		if err := errors.Join(addLine("docker0", "172.17.0.1/16", "", 0), addLine("br-0123456789ab", "172.18.0.1/16", "", 0), addLine("tailscale0", "100.100.0.1/32", "", 0)); err != nil {
			return err
		}
		if addr, err := n.nodeAddress(); !errors.Is(err, errNoAddress) {
			t.Errorf("%v, %v", addr, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
