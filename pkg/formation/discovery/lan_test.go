package discovery_test

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/atollhq/atoll/pkg/formation/discovery"
)

// wire makes two network namespaces with a cable between them, without addresses but the link-local ones and, when given, an IPv4 one.
func wire(t *testing.T, addresses ...string) [2]netns.NsHandle {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: it makes network namespaces")
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := netns.Get()
	if err != nil {
		t.Fatal(err)
	}
	defer home.Close()
	var spaces [2]netns.NsHandle
	for i := range spaces {
		if spaces[i], err = netns.New(); err != nil {
			t.Skipf("cannot make a network namespace: %v", err)
		}
		t.Cleanup(func() { _ = spaces[i].Close() })
	}
	if err := netns.Set(home); err != nil {
		t.Fatal(err)
	}
	plug(t, spaces, addresses...)
	return spaces
}

// plug puts the cable in. The cards have the same hardware addresses each time.
func plug(t *testing.T, spaces [2]netns.NsHandle, addresses ...string) {
	t.Helper()
	for i, ns := range spaces {
		h, err := netlink.NewHandleAt(ns)
		if err != nil {
			t.Fatal(err)
		}
		defer h.Close()
		if i == 0 {
			err = h.LinkAdd(&netlink.Veth{
				LinkAttrs: netlink.LinkAttrs{Name: "lan0", MTU: 1500, TxQLen: 1000, HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 1}},
				PeerName:  "lan0", PeerHardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 2}, PeerNamespace: netlink.NsFd(spaces[1]),
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		lan, err := h.LinkByName("lan0")
		if err != nil {
			t.Fatal(err)
		}
		if i < len(addresses) {
			addr, err := netlink.ParseAddr(addresses[i])
			if err != nil {
				t.Fatal(err)
			}
			if err := h.AddrAdd(lan, addr); err != nil {
				t.Fatal(err)
			}
		}
		if err := h.LinkSetUp(lan); err != nil {
			t.Fatal(err)
		}
	}
}

// listener runs discovery in a namespace, and counts whom it hears.
type listener struct {
	lan     *discovery.LAN
	heard   chan netip.Addr // addresses of the other
	foreign atomic.Int32
}

func start(t *testing.T, ns netns.NsHandle, s *discovery.Sealer, instance uint64, every time.Duration, change ...func(*discovery.LAN)) *listener {
	t.Helper()
	l := &listener{heard: make(chan netip.Addr, 100)}
	self := hello
	self.Instance = instance
	l.lan = discovery.NewLAN(discovery.Config{
		Sealer: s, Announce: func() discovery.Announcement { return self }, Every: func() time.Duration { return every },
		Asking: func() bool { return instance == 1 },
		Heard: func(a discovery.Announcement, from netip.Addr) {
			if a.Instance != instance {
				select {
				case l.heard <- from:
				default:
				}
			}
		},
		Foreign: func(netip.Addr) { l.foreign.Add(1) },
		Search:  func() bool { return instance == 1 },
	}, slog.New(slog.DiscardHandler))
	for _, c := range change {
		c(l.lan)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	ready := make(chan struct{})
	go func() {
		// Sockets are made by this goroutine only, and stay in the namespace in which they were made.
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		if err := netns.Set(ns); err != nil {
			done <- err
			return
		}
		done <- l.lan.Run(ctx, func() { close(ready) })
	}()
	select {
	case <-ready:
	case err := <-done:
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l
}

func awaitHeard(t *testing.T, l *listener) netip.Addr {
	t.Helper()
	select {
	case from := <-l.heard:
		return from
	case <-time.After(30 * time.Second):
		t.Fatalf("nothing heard; trouble: %v", l.lan.Trouble())
		return netip.Addr{}
	}
}

func TestBoxesHearEachOther(t *testing.T) {
	for _, row := range []struct {
		name      string
		addresses []string
	}{
		{"IPv4 without a route", []string{"192.0.2.1/24", "192.0.2.2/24"}},
		{"link-local IPv6 alone", nil},
		{"IPv4 of different networks", []string{"192.0.2.1/24", "198.51.100.2/24"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			if row.addresses == nil {
				if _, err := os.Stat("/proc/net/if_inet6"); err != nil {
					t.Skip("this kernel has no IPv6")
				}
			}
			spaces := wire(t, row.addresses...)
			a := start(t, spaces[0], sealer(t, 1, 1), 1, time.Second)
			b := start(t, spaces[1], sealer(t, 1, 1), 2, time.Hour) // speaks when asked
			awaitHeard(t, b)
			if from := awaitHeard(t, a); !from.IsValid() {
				t.Error("no address")
			}
		})
	}
}

func TestABoxIsHeardWithoutMulticast(t *testing.T) {
	spaces := wire(t, "192.0.2.77/24", "192.0.2.2/24")
	b := start(t, spaces[1], sealer(t, 1, 1), 2, time.Hour, (*discovery.LAN).WithoutMulticast)
	a := start(t, spaces[0], sealer(t, 1, 1), 1, time.Second, (*discovery.LAN).WithoutMulticast)
	if from := awaitHeard(t, b); from != netip.MustParseAddr("192.0.2.77") {
		t.Errorf("heard from %s", from)
	}
	if from := awaitHeard(t, a); from != netip.MustParseAddr("192.0.2.2") {
		t.Errorf("answered by %s", from)
	}
}

// Managed switches shut the port of a machine that asks for more than 15 addresses a second, and it asks three times for each that is nobody's.
func TestASearchIsSlow(t *testing.T) {
	spaces := wire(t, "192.0.2.77/24", "192.0.2.1/24")
	h, err := netlink.NewHandleAt(spaces[1])
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	lan, err := h.LinkByName("lan0")
	if err != nil {
		t.Fatal(err)
	}
	for _, more := range []string{"192.0.2.2/24", "192.0.2.3/24", "192.0.2.4/24", "192.0.2.5/24"} {
		addr, err := netlink.ParseAddr(more)
		if err != nil {
			t.Fatal(err)
		}
		if err := h.AddrAdd(lan, addr); err != nil {
			t.Fatal(err)
		}
	}
	b := start(t, spaces[1], sealer(t, 1, 1), 2, time.Hour, (*discovery.LAN).WithoutMulticast)
	began := time.Now()
	start(t, spaces[0], sealer(t, 1, 1), 1, time.Hour, (*discovery.LAN).WithoutMulticast)
	for range 5 {
		awaitHeard(t, b)
	}
	if took := time.Since(began); took < 2*time.Second {
		t.Errorf("five addresses in %s", took)
	}
}

func TestNeighbours(t *testing.T) {
	for _, row := range []struct {
		own, first, last string
		count            int
	}{
		{"192.0.2.77/24", "192.0.2.1", "192.0.2.254", 253},
		{"10.1.2.3/8", "10.1.0.1", "10.1.3.254", 1021},
		{"192.0.2.1/30", "192.0.2.2", "192.0.2.2", 1},
		{"192.0.2.1/32", "", "", 0},
	} {
		all := discovery.Neighbours(netip.MustParsePrefix(row.own))
		if len(all) != row.count || row.count > 0 && (all[0].String() != row.first || all[len(all)-1].String() != row.last) {
			t.Errorf("%s: %d, %v", row.own, len(all), all)
		}
	}
}

func TestOtherSitesAreToldApart(t *testing.T) {
	spaces := wire(t, "192.0.2.1/24", "192.0.2.2/24")
	a := start(t, spaces[0], sealer(t, 1, 1), 1, 50*time.Millisecond)
	b := start(t, spaces[1], sealer(t, 2, 2), 2, 50*time.Millisecond)
	for deadline := time.Now().Add(30 * time.Second); a.foreign.Load() < 3 || b.foreign.Load() < 3; {
		if time.Now().After(deadline) {
			t.Fatal("nothing of the other site was noticed")
		}
		time.Sleep(10 * time.Millisecond)
	}
	if len(a.heard)+len(b.heard) > 0 {
		t.Error("a box of another site was heard as one of ours")
	}
}

// A card that was plugged in again is another interface, with the name and the addresses of before.
func TestACardIsPluggedInAgain(t *testing.T) {
	addresses := []string{"192.0.2.1/24", "192.0.2.2/24"}
	spaces := wire(t, addresses...)
	a := start(t, spaces[0], sealer(t, 1, 1), 1, 50*time.Millisecond)
	b := start(t, spaces[1], sealer(t, 1, 1), 2, 50*time.Millisecond)
	awaitHeard(t, a)
	h, err := netlink.NewHandleAt(spaces[0])
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	lan, err := h.LinkByName("lan0")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.LinkDel(lan); err != nil {
		t.Fatal(err)
	}
	for _, l := range []*listener{a, b} {
		for len(l.heard) > 0 {
			<-l.heard
		}
	}
	plug(t, spaces, addresses...)
	awaitHeard(t, a)
	awaitHeard(t, b)
}
