package vip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
)

// Pace is how long a probe takes: the time between its three questions, and how long the last one waits for an answer.
type Pace struct{ Between, After time.Duration }

// Paces of probes. RFC 5227 wants the slow one from a machine that takes an address for the first time.
func quick() Pace { return Pace{Between: 50 * time.Millisecond, After: 100 * time.Millisecond} }
func slow() Pace  { return Pace{Between: time.Second, After: 2 * time.Second} }

const probes = 3

// Interface is the network interface that leads to the LAN of an address.
type Interface struct {
	node func() netip.Addr

	mu    sync.Mutex
	found netlink.Link // nil: look again
}

// OnLANOf returns the interface for an address: the one whose subnet holds it, or else the one with the node's address, which may
// change. It is looked up when it is needed, and again after an error: cables are plugged in late.
func OnLANOf(node func() netip.Addr) *Interface { return &Interface{node: node} }

// Put puts the address on the interface, or renews it. The kernel removes it after lifetime.
func (i *Interface) Put(addr netip.Addr, lifetime time.Duration) error {
	link, err := i.link(addr)
	if err != nil {
		return err
	}
	a := &netlink.Addr{IPNet: single(addr), ValidLft: int(lifetime / time.Second), PreferedLft: int(lifetime / time.Second)}
	if addr.Is6() {
		a.Flags = unix.IFA_F_NODAD // we have probed ourselves, and faster
		a.PreferedLft = 0          // deprecated: the kernel does not choose it as a source
	}
	if err := i.assign(link, a); err != nil {
		i.forget()
		return fmt.Errorf("put %s on %s: %w", addr, link.Attrs().Name, err)
	}
	return nil
}

// Drop removes the address from wherever it was put.
func (i *Interface) Drop(addr netip.Addr) error {
	defer i.forget()
	links, err := netlink.LinkList()
	if err != nil {
		return fmt.Errorf("remove %s: %w", addr, err)
	}
	var errs []error
	for _, link := range links {
		addrs, err := netlink.AddrList(link, family(addr))
		errs = append(errs, err)
		for _, a := range addrs {
			if toAddr(a.IP) != addr {
				continue
			}
			if prefixOf(a).Bits() != addr.BitLen() {
				return remedy.Wrap(fmt.Errorf("%s is an address of this machine itself, on %s", addr, link.Attrs().Name), "choose an address that no machine has, or remove it with `ip addr del`")
			}
			if err := netlink.AddrDel(link, &netlink.Addr{IPNet: single(addr)}); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
				errs = append(errs, fmt.Errorf("remove %s from %s: %w", addr, link.Attrs().Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// Subnet returns the subnet of the node's address, and the addresses in it that are known to be taken: the node's own, gateways, and
// those of neighbours that the kernel has heard of.
func (i *Interface) Subnet() (subnet netip.Prefix, taken []netip.Addr, err error) {
	node := i.node()
	link, err := i.link(node)
	if err != nil {
		return netip.Prefix{}, nil, err
	}
	defer func() {
		if err != nil { // a card that was plugged in again is another interface
			i.forget()
		}
	}()
	addrs, err := netlink.AddrList(link, family(node))
	if err != nil {
		return netip.Prefix{}, nil, fmt.Errorf("addresses of %s: %w", link.Attrs().Name, err)
	}
	for _, a := range addrs {
		taken = append(taken, toAddr(a.IP))
		if p := prefixOf(a); p.Contains(node) && p.Bits() < node.BitLen() {
			subnet = p.Masked()
		}
	}
	if !subnet.IsValid() {
		return netip.Prefix{}, nil, remedy.Wrap(fmt.Errorf("%s of this node is in no subnet", node), "name an address with --vip")
	}
	routes, err := netlink.RouteList(link, family(node))
	if err != nil {
		return netip.Prefix{}, nil, fmt.Errorf("routes of %s: %w", link.Attrs().Name, err)
	}
	for _, r := range routes {
		taken = append(taken, toAddr(r.Gw))
	}
	neighbours, err := netlink.NeighList(link.Attrs().Index, family(node))
	if err != nil {
		return netip.Prefix{}, nil, fmt.Errorf("neighbours on %s: %w", link.Attrs().Name, err)
	}
	for _, n := range neighbours {
		if n.State&(netlink.NUD_FAILED|netlink.NUD_INCOMPLETE) == 0 {
			taken = append(taken, toAddr(n.IP))
		}
	}
	return subnet, taken, nil
}

// Probe asks on the LAN whether another machine has the address, or is about to take it, and returns its hardware address, or nil when
// nobody answers.
func (i *Interface) Probe(ctx context.Context, addr netip.Addr, pace Pace) (stranger net.HardwareAddr, err error) {
	return i.ask(ctx, addr, pace, true)
}

// Ask asks whether a machine answers for its address, as a neighbour who wants to talk to it. In contrast to Probe it takes nobody else's
// question for a claim, and is not taken for one.
func (i *Interface) Ask(ctx context.Context, addr netip.Addr, pace Pace) (answers bool, err error) {
	mac, err := i.ask(ctx, addr, pace, false)
	return mac != nil, err
}

// Answerers is Ask that waits for all answers, and returns the hardware addresses of the other machines that gave one.
func (i *Interface) Answerers(ctx context.Context, addr netip.Addr, pace Pace) (all []string, err error) {
	err = i.query(ctx, addr, pace, false, func(by net.HardwareAddr) bool {
		all = append(all, by.String())
		return false
	})
	slices.Sort(all)
	return slices.Compact(all), err
}

func (i *Interface) ask(ctx context.Context, addr netip.Addr, pace Pace, probing bool) (first net.HardwareAddr, err error) {
	err = i.query(ctx, addr, pace, probing, func(by net.HardwareAddr) bool {
		first = by
		return true
	})
	return first, err
}

// query passes each claim of addr to enough, until that returns true or the last question has timed out.
func (i *Interface) query(ctx context.Context, addr netip.Addr, pace Pace, probing bool, enough func(net.HardwareAddr) bool) error {
	link, err := i.link(addr)
	if err != nil {
		return err
	}
	s, err := openSocket(link, addr)
	if err != nil {
		i.forget()
		return err
	}
	defer s.Close()
	stop := context.AfterFunc(ctx, func() { _ = s.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	buf := make([]byte, 256)
	frame := probeFrame(addr, s.own)
	if node := i.node(); !probing && addr.Is4() && node.Is4() {
		frame = arpFrame(s.own, node, addr)
	}
	for n := range probes {
		if _, err := s.Write(frame); err != nil {
			i.forget()
			return fmt.Errorf("ask for %s on %s: %w", addr, s.name, err)
		}
		wait := pace.Between
		if n == probes-1 {
			wait = pace.After
		}
		if err := s.SetReadDeadline(time.Now().Add(wait)); err != nil {
			return err
		}
		for {
			k, err := s.Read(buf)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			}
			if err != nil {
				i.forget()
				return fmt.Errorf("listen for %s on %s: %w", addr, s.name, err)
			}
			// A machine that sends but does not receive also asks from its address, which is no answer.
			if !probing && isARPRequest(buf[:k]) {
				continue
			}
			if by, ok := claimedBy(buf[:k], addr, s.own, probing); ok && enough(by) {
				return nil
			}
		}
	}
	return nil
}

// Outside returns the subnet of the node's address if no subnet of this machine contains addr. Otherwise it returns
// the zero prefix, as it does while the node has no subnet, which says nothing about addr.
func (i *Interface) Outside(addr netip.Addr) (subnet netip.Prefix, err error) {
	addrs, err := netlink.AddrList(nil, family(addr))
	if err != nil {
		return subnet, fmt.Errorf("list the addresses of this machine: %w", err)
	}
	for _, a := range addrs {
		switch p := prefixOf(a); {
		case p.IsSingleIP():
		case p.Contains(addr):
			return netip.Prefix{}, nil
		case p.Addr() == i.node():
			subnet = p.Masked()
		}
	}
	return subnet, nil
}

// Announce tells everybody on the LAN that the address is here.
func (i *Interface) Announce(addr netip.Addr) error {
	link, err := i.link(addr)
	if err != nil {
		return err
	}
	s, err := openSocket(link, addr)
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err := s.Write(announcement(addr, s.own)); err != nil {
		return fmt.Errorf("announce %s on %s: %w", addr, s.name, err)
	}
	return nil
}

// Watch calls found with the hardware address of every other machine that claims to have the address, until ctx ends.
func (i *Interface) Watch(ctx context.Context, addr netip.Addr, found func(net.HardwareAddr)) error {
	return i.watch(ctx, addr, false, found)
}

func (i *Interface) watch(ctx context.Context, addr netip.Addr, probesCount bool, found func(net.HardwareAddr)) error {
	link, err := i.link(addr)
	if err != nil {
		return err
	}
	s, err := openSocket(link, addr)
	if err != nil {
		return err
	}
	defer s.Close()
	stop := context.AfterFunc(ctx, func() { _ = s.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	buf := make([]byte, 256)
	for {
		k, err := s.Read(buf)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("listen for %s on %s: %w", addr, s.name, err)
		}
		if by, ok := claimedBy(buf[:k], addr, s.own, probesCount); ok {
			found(by)
		}
	}
}

func (i *Interface) forget() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.found = nil
}

// link finds the interface for addr, or returns the one found before.
func (i *Interface) link(addr netip.Addr) (netlink.Link, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.found != nil {
		return i.found, nil
	}
	links, err := netlink.LinkList()
	if err != nil {
		return nil, fmt.Errorf("network interfaces: %w", err)
	}
	node, best := i.node(), -1
	for _, link := range links {
		if at := link.Attrs(); at.Flags&net.FlagUp == 0 || at.Flags&net.FlagLoopback != 0 || len(at.HardwareAddr) != 6 {
			continue
		}
		addrs, err := netlink.AddrList(link, family(addr))
		if err != nil {
			return nil, fmt.Errorf("addresses of %s: %w", link.Attrs().Name, err)
		}
		for _, a := range addrs {
			p := prefixOf(a)
			if p.Addr() == node && best < 0 {
				i.found, best = link, 0
			}
			if p.Contains(addr) && p.Bits() < addr.BitLen() && p.Bits() > best {
				i.found, best = link, p.Bits()
			}
		}
	}
	if i.found == nil {
		return nil, remedy.Wrap(fmt.Errorf("no network interface leads to %s", addr), "plug in the cable, or set --vip to an address of the LAN")
	}
	return i.found, nil
}

// socket sends and receives the frames that are about one address.
type socket struct {
	*os.File
	own  net.HardwareAddr
	name string
}

func openSocket(link netlink.Link, addr netip.Addr) (*socket, error) {
	at := link.Attrs()
	fail := func(err error) (*socket, error) {
		return nil, fmt.Errorf("open a packet socket on %s: %w", at.Name, err)
	}
	kind := uint16(etherARP)
	if addr.Is6() {
		kind = etherIPv6
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0) // 0: receives nothing before bind
	if err != nil {
		return fail(err)
	}
	if addr.Is6() {
		err = errors.Join(
			unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, neighbourDiscovery()),
			unix.SetsockoptPacketMreq(fd, unix.SOL_PACKET, unix.PACKET_ADD_MEMBERSHIP, &unix.PacketMreq{Ifindex: int32(at.Index), Type: unix.PACKET_MR_ALLMULTI}))
	}
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: kind<<8 | kind>>8, Ifindex: at.Index})
	}
	if err != nil {
		_ = unix.Close(fd)
		return fail(err)
	}
	return &socket{File: os.NewFile(uintptr(fd), "packet:"+at.Name), own: at.HardwareAddr, name: at.Name}, nil
}

// neighbourDiscovery is a filter for the kernel: of all IPv6 packets, only neighbour solicitations and advertisements.
func neighbourDiscovery() *unix.SockFprog {
	prog := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 20}, // next header
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: icmpv6, Jf: 4},
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: ipv6Size}, // type
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: solicitation, Jt: 1},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: advertising, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 256},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	return &unix.SockFprog{Len: uint16(len(prog)), Filter: &prog[0]}
}

func family(a netip.Addr) int {
	if a.Is6() {
		return unix.AF_INET6
	}
	return unix.AF_INET
}

func single(a netip.Addr) *net.IPNet {
	return &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}
}

func toAddr(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

func prefixOf(a netlink.Addr) netip.Prefix {
	if a.IPNet == nil {
		return netip.Prefix{}
	}
	bits, _ := a.Mask.Size()
	return netip.PrefixFrom(toAddr(a.IP), bits)
}

// boottime is the time since this machine was started, with the time that it slept. Nobody can step it.
func boottime() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // cannot fail on kernels since 2.6.39
	return time.Duration(ts.Nano())
}
