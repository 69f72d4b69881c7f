package networks

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
)

// link is a network interface other than loopback.
type link struct {
	name    string
	addrs   []netip.Prefix // IPv4, without single addresses such as virtual IPs
	carrier bool
	bridge  bool
}

// plainName keeps names that nft would misread out of the rules. The subnet's rules still cover such an interface.
var plainName = regexp.MustCompile(`^[-\w.@+]+$`)

func listLinks() ([]link, error) {
	all, err := netlink.LinkList()
	if err != nil {
		return nil, fmt.Errorf("list network interfaces: %w", err)
	}
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this machine: %w", err)
	}
	var out []link
	for _, l := range all {
		at := l.Attrs()
		if at.Flags&net.FlagLoopback != 0 || !plainName.MatchString(at.Name) {
			continue
		}
		found := link{name: at.Name, carrier: at.Flags&net.FlagRunning != 0, bridge: l.Type() == "bridge"}
		for _, a := range addrs {
			addr, _ := netip.AddrFromSlice(a.IP.To4())
			if bits, _ := a.Mask.Size(); a.LinkIndex == at.Index && bits < 32 {
				found.addrs = append(found.addrs, netip.PrefixFrom(addr, bits))
			}
		}
		out = append(out, found)
	}
	return out, nil
}

func (l link) isGuest() bool {
	return slices.ContainsFunc(guestLinks(), func(prefix string) bool { return strings.HasPrefix(l.name, prefix) })
}

func (l link) has(addr netip.Addr) bool {
	return slices.ContainsFunc(l.addrs, func(p netip.Prefix) bool { return p.Addr() == addr })
}

// attachment is how a node is connected to a further network.
type attachment struct {
	settings.Network
	links []string
	own   netip.Addr // the node's address on a link that works; zero if there is a fault
	fault error
}

// attach finds the interfaces by subnet, since a further network has no default route. The node IP's interface is never
// among them: closing it would cut the node off from the site.
func attach(n settings.Network, links []link, nodeIP netip.Addr) attachment {
	a, subnet := attachment{Network: n}, n.Prefix()
	if subnet.Contains(nodeIP) {
		a.fault = remedy.Wrap(fmt.Errorf("network %s is not kept apart on this node, because it contains the node's address %s", n.Name, nodeIP),
			"set node-ip to the node's address on the main LAN, or correct the network's subnet")
		return a
	}
	a.fault = remedy.Wrap(fmt.Errorf("this node has no interface in network %s", n.Name),
		"configure the VLAN or network card on the host, with an address in %s", subnet)
	for _, l := range links {
		i := slices.IndexFunc(l.addrs, func(p netip.Prefix) bool { return subnet.Contains(p.Addr()) })
		if i < 0 {
			continue
		}
		if !l.has(nodeIP) {
			a.links = append(a.links, l.name)
		}
		switch own := l.addrs[i]; {
		case a.fault == nil:
		case l.has(nodeIP):
			a.fault = remedy.Wrap(fmt.Errorf("network %s shares the interface %s with the main LAN, and is not served there", n.Name, l.name),
				"move %s to a VLAN interface or a network card of its own", own)
		case own.Masked() != subnet:
			a.fault = remedy.Wrap(fmt.Errorf("%s has the address %s, but network %s has the subnet %s", l.name, own, n.Name, subnet),
				"give both the same prefix length")
		case slices.Contains(n.Addresses(), own.Addr()):
			a.fault = remedy.Wrap(fmt.Errorf("the virtual IP %s of network %s is this node's own address on %s", own.Addr(), n.Name, l.name),
				"choose a virtual IP that no machine has")
		case !l.carrier:
			a.fault = remedy.Wrap(fmt.Errorf("%s, this node's interface in network %s, has no link", l.name, n.Name),
				"check its cable and the switch")
		default:
			a.own, a.fault = own.Addr(), nil
		}
	}
	return a
}
