package podconn

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

const (
	// roundEvery is longer than the 500 ms for which Linux ignores a second provocation.
	roundEvery = 600 * time.Millisecond
	// roundsFor makes up for lost packets: six rounds all fail for one connection in 100,000 at a loss of 5 %.
	roundsFor = 3500 * time.Millisecond
)

// connection is a TCP connection as its living end sees it, before any translation.
type connection struct{ living, peer netip.AddrPort }

// flow is a conntrack entry.
type flow struct {
	client, server connection // as each end sees it
	state          uint8      // nl.TCP_CONNTRACK_*
}

// open reports whether both ends have answered, and at least one has not closed.
func (f flow) open() bool {
	return f.state >= nl.TCP_CONNTRACK_SYN_RECV && f.state <= nl.TCP_CONNTRACK_CLOSE_WAIT
}

// fate is what a sweep does with a flow. All but keep delete its entry.
type fate int

const (
	keep fate = iota
	forget
	resetClient
	resetServer
)

func fateOf(f flow, g gone, replaced map[netip.Addr]bool, podRange netip.Prefix) fate {
	client, server := f.client.living, f.server.living
	serverGone := g.has(server.Addr()) || g.ports[server]
	clientGone := g.has(client.Addr()) || (g.hosts[client.Addr()] && podRange.Contains(server.Addr()))
	switch {
	case f.state == nl.TCP_CONNTRACK_SYN_SENT && (serverGone || replaced[server.Addr()]):
		return forget
	case !f.open():
		return keep
	case serverGone && clientGone:
		return forget
	case serverGone:
		return resetClient
	case clientGone:
		return resetServer
	}
	return keep
}

// sweep deletes conntrack entries by their fate, and returns the connections to reset.
func sweep(decide func(flow) fate) (found []connection, err error) {
	err = walkFlows(func(f flow) bool {
		fate := decide(f)
		switch fate {
		case resetClient:
			found = append(found, f.client)
		case resetServer:
			found = append(found, f.server)
		}
		return fate != keep
	})
	return found, err
}

// walkFlows shows match every TCP flow, and deletes those for which it returns true.
func walkFlows(match flowFilter) error {
	_, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, match)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // the next round sees the rest
		return fmt.Errorf("sweep tracked connections: %w", err)
	}
	return nil
}

type flowFilter func(flow) bool

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (match flowFilter) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	tcp, ok := f.ProtoInfo.(*netlink.ProtoInfoTCP)
	return ok && match(flow{client: sender(f.Forward), server: sender(f.Reverse), state: tcp.State})
}

func sender(t netlink.IPTuple) connection {
	end := func(ip net.IP, port uint16) netip.AddrPort {
		addr, _ := netip.AddrFromSlice(ip)
		return netip.AddrPortFrom(addr.Unmap(), port)
	}
	return connection{living: end(t.SrcIP, t.SrcPort), peer: end(t.DstIP, t.DstPort)}
}

// resetter paces the rounds of sweeps and provocations.
type resetter struct {
	next, until time.Time
	open        map[connection]time.Time // with the time of the last provocation
}

// begin makes a round due at once.
func (r *resetter) begin(now time.Time) { r.next, r.until = now, now.Add(roundsFor) }

func (r *resetter) due(now time.Time) bool { return r.busy() && !now.Before(r.next) }

func (r *resetter) busy() bool { return r.next.Before(r.until) }

// round adds what a sweep has found, and returns the connections to provoke.
func (r *resetter) round(found []connection, now time.Time) []connection {
	if r.open == nil {
		r.open = map[connection]time.Time{}
	}
	maps.DeleteFunc(r.open, func(_ connection, last time.Time) bool { return now.After(last) })
	for _, c := range found {
		r.open[c] = now.Add(roundsFor)
	}
	r.next = now.Add(roundEvery)
	return slices.Collect(maps.Keys(r.open))
}

// provoke makes the living end of each connection send an ACK, whose number is the one that a reset needs.
//
// It sends a SYN-ACK in the peer's name. TCP answers that with an ACK whatever its numbers are (RFC 9293, 3.10.7.4),
// and conntrack neither tracks nor translates it.
func provoke(all []connection) error {
	if len(all) == 0 {
		return nil
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if err != nil {
		return fmt.Errorf("open a raw socket: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	// Packets for a client that has left the LAN count against the buffer until ARP gives up.
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 16<<20) // the default holds some hundred
	for _, c := range all {
		// An end without a route has gone too, and any other loss is made up for by the next round.
		_ = unix.Sendto(fd, synAck(c.peer, c.living), 0, &unix.SockaddrInet4{Addr: c.living.Addr().As4()})
	}
	return nil
}
