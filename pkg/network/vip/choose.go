package vip

import (
	"fmt"
	"net/netip"

	"github.com/atollhq/atoll/internal/remedy"
)

// mostTried bounds how long a search takes: a LAN whose upper 64 addresses are all taken is a case for a person.
const mostTried = 64

// candidates lists addresses of the subnet that may be free, best first: from the top, because routers and the pools of DHCP servers
// mostly begin at the bottom. taken holds those that are known to belong to somebody.
func candidates(subnet netip.Prefix, taken []netip.Addr) ([]netip.Addr, error) {
	subnet = subnet.Masked()
	if subnet.Bits() > subnet.Addr().BitLen()-3 {
		return nil, remedy.Wrap(fmt.Errorf("the LAN %s is too small for an address of the site", subnet), "name an address with --vip, or use none")
	}
	used := map[netip.Addr]bool{}
	for _, a := range taken {
		used[a] = true
	}
	var out []netip.Addr
	last := lastOf(subnet)
	// The very last is broadcast (IPv4) or reserved for anycast (IPv6: the last 128, RFC 2526); the one before is where many routers are.
	skip := 2
	if subnet.Addr().Is6() {
		skip = 128
	}
	for a := last; subnet.Contains(a) && len(out) < mostTried; a = a.Prev() {
		if skip > 0 {
			skip--
			continue
		}
		if a == subnet.Addr() || a == subnet.Addr().Next() || used[a] { // the network itself, and the commonest router
			continue
		}
		out = append(out, a)
	}
	return out, nil
}

func lastOf(p netip.Prefix) netip.Addr {
	b := p.Addr().AsSlice()
	for i := p.Bits(); i < len(b)*8; i++ {
		b[i/8] |= 1 << (7 - i%8)
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}
