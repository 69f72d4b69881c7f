package discovery

import (
	"context"
	"iter"
	"net"
	"net/netip"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

// Some switches and access points forward neither multicast nor broadcasts. A box that has lost the others there, because all of them came back with new addresses, still
// reaches each by its address, so it goes through those of its own networks. Who is called answers the same way.
//
// Nobody is at most of the addresses, and the kernel asks for each of those three times. A managed switch that inspects ARP shuts the port of who asks more than 15 times a
// second, until an administrator comes; and the places where the others were are asked for all the time, too.
const (
	sweepPerSecond = 2  // over all interfaces
	sweepBits      = 22 // of a larger network, the part around the own address
	sweepPause     = 30 * time.Second
	sweepPauseMost = 10 * time.Minute // it doubles: whoever comes later sweeps as well
)

// sweep works until ctx ends.
func (l *LAN) sweep(ctx context.Context) {
	backoff := retry.Backoff{First: sweepPause, Max: sweepPauseMost}
	for {
		wait := lookEvery
		if l.cfg.Search() {
			l.callEach(ctx)
			wait = backoff.Next()
		} else {
			backoff.Reset()
		}
		if !retry.Sleep(ctx, wait) {
			return
		}
	}
}

// callEach sends one announcement to every address of the networks that this box is in.
func (l *LAN) callEach(ctx context.Context) {
	a := l.cfg.Announce()
	a.Call = true
	packet, err := l.cfg.Sealer.Seal(a)
	if err != nil {
		l.log.Error("announcement not made", "err", err)
		return
	}
	l.mu.Lock()
	networks := map[netip.Prefix]*net.UDPConn{}
	for _, link := range l.links {
		for _, n := range link.networks {
			networks[n] = link.four
		}
	}
	l.mu.Unlock()
	tick := time.NewTicker(time.Second / sweepPerSecond)
	defer tick.Stop()
	for own, conn := range networks {
		for to := range neighbours(own) {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			_, _ = conn.WriteToUDPAddrPort(packet, netip.AddrPortFrom(to, Port)) // nobody is at most of them
		}
	}
}

// neighbours are the other addresses of the network of an address.
func neighbours(own netip.Prefix) iter.Seq[netip.Addr] {
	network := netip.PrefixFrom(own.Addr(), max(own.Bits(), sweepBits)).Masked()
	return func(yield func(netip.Addr) bool) {
		for a := network.Addr().Next(); network.Contains(a.Next()); a = a.Next() { // the first and the last are nobody's
			if a != own.Addr() && !yield(a) {
				return
			}
		}
	}
}

// networksOf are the IPv4 addresses of an interface with their networks.
func networksOf(i net.Interface) (networks []netip.Prefix) {
	addrs, _ := i.Addrs() // it is looked at again soon
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() {
			networks = append(networks, p)
		}
	}
	return networks
}
