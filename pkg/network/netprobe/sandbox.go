package netprobe

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// hostLink begins like the links of pods, so that firewall rules treat both alike.
	hostLink        = "veth-atoll"
	innerLink       = "eth0"
	threadNamespace = "/proc/thread-self/ns/net"
)

// sandbox is the probe's network namespace.
type sandbox struct {
	addr, gateway netip.Addr
	namespace     *os.File // nil while detached
	failures      int      // rounds in a row
}

// attach replaces the namespace and its link.
func (s *sandbox) attach() error {
	s.detach()
	err := onThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		s.namespace, err = os.Open(threadNamespace)
		return err
	})
	if err != nil {
		return fmt.Errorf("make a network namespace: %w", err)
	}
	if err := s.connect(); err != nil {
		s.detach()
		return fmt.Errorf("set up the link %s: %w", hostLink, err)
	}
	return nil
}

func (s *sandbox) connect() error {
	attrs := netlink.NewLinkAttrs()
	// udev would replace a random hardware address, after the probe has learnt it.
	attrs.Name, attrs.HardwareAddr = hostLink, append(net.HardwareAddr{0x02, 0xa7}, s.addr.AsSlice()...)
	veth := netlink.NewVeth(attrs)
	veth.PeerName, veth.PeerNamespace = innerLink, netlink.NsFd(s.namespace.Fd())
	if err := netlink.LinkAdd(veth); err != nil {
		return err
	}
	if err := configure(hostLink, s.gateway, s.addr); err != nil {
		return err
	}
	s.exemptFromStrictARP()
	return s.inside(func() error {
		if err := configure(innerLink, s.addr, s.gateway); err != nil {
			return err
		}
		return netlink.RouteAdd(&netlink.Route{Gw: s.gateway.AsSlice()})
	})
}

// exemptFromStrictARP does for the probe's link what package hostnet does for those of pods. Under arp_ignore=2 the host
// would not answer for the gateway, a /32. Errors are dropped: the pods then fail too, and so should the probe.
func (s *sandbox) exemptFromStrictARP() {
	setting := func(link string) string { return "/proc/sys/net/ipv4/conf/" + link + "/arp_ignore" }
	strict := func(link string) bool {
		value, _ := os.ReadFile(setting(link))
		return string(value) == "2\n"
	}
	link, err := netlink.LinkByName(hostLink)
	if err != nil || !slices.ContainsFunc([]string{"all", hostLink}, strict) {
		return
	}
	// Value 3 counts neither an address with a peer nor the one on lo, and a node without pods has no other.
	_ = netlink.AddrAdd(link, &netlink.Addr{IPNet: netlink.NewIPNet(s.gateway.AsSlice())})
	_ = os.WriteFile(setting(hostLink), []byte("3"), 0)
}

// configure lets the kernel derive the route from a peer address, by which cni.InUse tells the probe from a pod.
func configure(name string, own, peer netip.Addr) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	addr := &netlink.Addr{IPNet: netlink.NewIPNet(own.AsSlice()), Peer: netlink.NewIPNet(peer.AsSlice())}
	return errors.Join(netlink.AddrAdd(link, addr), netlink.LinkSetUp(link))
}

// detach also removes the link of a killed process, which the kernel deletes only after a moment.
func (s *sandbox) detach() {
	if link, err := netlink.LinkByName(hostLink); err == nil {
		_ = netlink.LinkDel(link) // attach reports a link that stays
	}
	if s.namespace != nil {
		_ = s.namespace.Close()
		s.namespace = nil
	}
}

// routed reports whether the host's end still has its route, which goes with the link, its state and its address.
func (s *sandbox) routed() bool {
	link, err := netlink.LinkByName(hostLink)
	if err != nil {
		return false
	}
	routes, err := netlink.RouteList(link, netlink.FAMILY_V4)
	return errors.Is(err, netlink.ErrDumpInterrupted) ||
		slices.ContainsFunc(routes, func(r netlink.Route) bool { return r.Dst != nil && r.Dst.IP.Equal(s.addr.AsSlice()) })
}

func (s *sandbox) inside(f func() error) error {
	return onThread(func() error {
		if err := unix.Setns(int(s.namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter the probe's namespace: %w", err)
		}
		return f()
	})
}

// onThread runs f, which changes its thread's namespace, and then restores that namespace. Ending the thread instead
// would kill the children with a parent-death signal that it has started. The main thread is never used, because
// /proc/self/net shows its namespace to the whole process.
func onThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		if unix.Gettid() == unix.Getpid() {
			done <- onThread(f)
			return
		}
		home, err := os.Open(threadNamespace)
		if err != nil {
			done <- err
			return
		}
		defer func() { _ = home.Close() }()
		err = f()
		restoreErr := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET)
		if restoreErr != nil {
			runtime.LockOSThread() // stays locked, so that no other goroutine gets the thread
		}
		done <- errors.Join(err, restoreErr)
	}()
	return <-done
}
