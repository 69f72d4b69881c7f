// Package lan defines the annotations that decide what may cross between a site's pods and its LAN.
package lan

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

const (
	// AddressesAnnotation of a Node lists its IPv4 addresses with their prefix lengths, and a server's virtual IPs.
	// A node of 0.6 has none.
	AddressesAnnotation = "atoll.dev/addresses"
	// DroppedAnnotation of a Node says in one line which connections the node has dropped lately, and what admits them.
	DroppedAnnotation = "atoll.dev/dropped"
	// TeamAnnotation of a team's NetworkPolicy lists Targets. They are no rules of that policy, because an ipBlock such
	// as 10.0.0.0/8 would open other owners' pods too.
	TeamAnnotation = "fleet.atoll.dev/lan"

	flannelAnnotation = "flannel.alpha.coreos.com/public-ip"
)

// Addresses returns every IPv4 address that a Node is known by, sorted. It has the host's bits.
func Addresses(node *corev1.Node) (all []netip.Prefix) {
	texts := append(strings.Split(node.Annotations[AddressesAnnotation], ","), node.Annotations[flannelAnnotation])
	for _, a := range node.Status.Addresses {
		texts = append(texts, a.Address)
	}
	for _, text := range texts {
		if p, ok := parse(text); ok {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, netip.Prefix.Compare)
	return slices.Compact(all)
}

func parse(text string) (netip.Prefix, bool) {
	if !strings.Contains(text, "/") {
		text += "/32"
	}
	p, err := netip.ParsePrefix(text)
	return p, err == nil && p.Addr().Is4()
}

// ParseSubnet reads an IPv4 address or subnet.
func ParseSubnet(text string) (netip.Prefix, error) {
	switch p, ok := parse(text); {
	case !ok:
		return netip.Prefix{}, fmt.Errorf("%q is not an IPv4 address or subnet", text)
	case p != p.Masked():
		return netip.Prefix{}, fmt.Errorf("%q is neither the address %s nor the subnet %s", text, p.Addr(), p.Masked())
	default:
		return p, nil
	}
}

// Target is what a team's pods may connect to.
type Target struct {
	Subnet netip.Prefix
	Port   uint16 // of TCP and UDP; 0 means all traffic
}

// ParseTarget reads an address, a subnet or "any", with an optional ":PORT".
func ParseTarget(text string) (t Target, err error) {
	subnet, port, hasPort := strings.Cut(text, ":")
	if subnet == "any" {
		subnet = "0.0.0.0/0"
	}
	if t.Subnet, err = ParseSubnet(subnet); err != nil || !hasPort {
		return t, err
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 {
		return Target{}, fmt.Errorf("%q is not a port", port)
	}
	t.Port = uint16(number)
	return t, nil
}
