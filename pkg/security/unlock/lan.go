package unlock

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	answerTimeout    = 500 * time.Millisecond
	answersPerSecond = 200
)

// LAN says how a node reaches its peers. Discovery cannot serve, because its key is on the locked disk.
type LAN struct {
	Listen     netip.Addr          // the zero value means all addresses
	Broadcasts func() []netip.Addr // where to ask besides a peer's last address; may be nil
}

// Broadcasts returns the addresses that reach every machine on this node's links. They find peers that got other
// addresses during a power cut; the IPv6 group also works while there is no DHCP server.
func Broadcasts() (all []netip.Addr) {
	links, _ := net.Interfaces() // the caller tries again
	for _, link := range links {
		addrs, _ := link.Addrs()
		if link.Flags&net.FlagUp == 0 || link.Flags&net.FlagBroadcast == 0 {
			continue
		}
		all = append(all, netip.IPv6LinkLocalAllNodes().WithZone(link.Name))
		for _, addr := range addrs {
			if p, err := netip.ParsePrefix(addr.String()); err == nil && p.Addr().Is4() {
				last := p.Addr().As4()
				for i, mask := range net.CIDRMask(p.Bits(), 32) {
					last[i] |= ^mask
				}
				all = append(all, netip.AddrFrom4(last))
			}
		}
	}
	return all
}

// Serve answers other nodes until ctx ends. A locked node answers too, or a site would never start after a power cut.
func (d *Disk) Serve(ctx context.Context) {
	for {
		err := d.serve(ctx)
		if ctx.Err() != nil {
			return
		}
		d.set(func() {
			d.deaf = remedy.Wrap(fmt.Errorf("this node cannot unlock others: %w", err), "stop the process that holds port %d/udp", diskkey.Port)
		})
		retry.Sleep(ctx, time.Second)
	}
}

func (d *Disk) serve(ctx context.Context) error {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(d.LAN.Listen, diskkey.Port)))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	d.set(func() { d.conn, d.deaf = conn, nil })
	limit := rate.NewLimiter(answersPerSecond, answersPerSecond)
	packet := make([]byte, diskkey.MaxMessageBytes)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(packet)
		if err != nil {
			return err
		}
		if !d.nearby(from.Addr().Unmap()) || !limit.Allow() {
			continue
		}
		if answer := d.receive(packet[:n]); answer != nil {
			_, _ = conn.WriteToUDPAddrPort(answer, from) // the peer asks again
		}
	}
}

// nearby keeps a stolen machine from asking over the internet, where a node has a public address.
func (d *Disk) nearby(from netip.Addr) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return from.IsPrivate() || from.IsLoopback() || from.IsLinkLocalUnicast() ||
		slices.ContainsFunc(d.record.Peers, func(p peer) bool { return p.Address == from })
}

// receive returns the reply to a packet, if any. A packet that is no question may be an answer for askPeers.
func (d *Disk) receive(packet []byte) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	if string(packet) == diskkey.LockedQuestion {
		// Failover moves the pods of a locked node. Pods outlive a restart of atoll, so the kernel's state counts.
		if d.unlocked || exists(filepath.Join(d.hostDir(), "etc")) {
			return []byte(diskkey.LockedNo)
		}
		return []byte(diskkey.LockedYes)
	}
	var r diskkey.Request
	if json.Unmarshal(packet, &r) != nil {
		select {
		case d.answers <- slices.Clone(packet):
		default:
		}
		return nil
	}
	if d.identity.ID == "" || !slices.ContainsFunc(d.record.Peers, func(p peer) bool { return p.ID == r.Node }) {
		return nil
	}
	answer, _ := d.identity.Answer(r) // broadcasts also bring envelopes that are for other nodes
	return answer
}

// askPeers returns the key with the help of the first peer that answers. The requests leave from Serve's socket,
// because a host firewall would drop the answer to a broadcast on any other port.
func (d *Disk) askPeers(ctx context.Context, peers []peer) (k key, from peer, ok bool) {
	var broadcasts []netip.Addr
	if d.LAN.Broadcasts != nil && !d.unlocked {
		broadcasts = d.LAN.Broadcasts()
	}
	answers := make(chan []byte, 64)
	var conn *net.UDPConn
	d.set(func() { conn, d.answers = d.conn, answers })
	defer d.set(func() { d.answers = nil })
	openers := make([]func([]byte) ([]byte, error), len(peers))
	for i, p := range peers {
		request, open, err := d.identity.Ask(p.Envelope)
		if err != nil || conn == nil {
			return k, from, false
		}
		openers[i] = open
		packet, _ := json.Marshal(request) // strings and bytes always encode
		for _, to := range append([]netip.Addr{p.Address}, broadcasts...) {
			_, _ = conn.WriteToUDPAddrPort(packet, netip.AddrPortFrom(to, diskkey.Port)) // the network may not be up yet
		}
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return k, from, false
		case answer := <-answers:
			for i, open := range openers {
				share, _ := open(answer) // join refuses an empty share
				if k, ok := d.seed.join(share); ok {
					return k, peers[i], true
				}
			}
		}
	}
}
