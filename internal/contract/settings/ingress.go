package settings

import (
	"fmt"
	"net/netip"

	"github.com/atollhq/atoll/internal/remedy"
)

// Ingress configures the built-in proxy for Ingresses and Gateways.
type Ingress struct {
	TrustedProxies []string `json:"trustedProxies,omitempty"` // IP addresses or CIDRs
}

// TrustedRanges returns the valid entries of TrustedProxies.
func (in Ingress) TrustedRanges() (ranges []netip.Prefix) {
	for _, text := range in.TrustedProxies {
		prefix, err := parseTrustedProxy(text)
		if err == nil {
			ranges = append(ranges, prefix)
		}
	}
	return ranges
}

func (in Ingress) validate(ps *problems) {
	for i, text := range in.TrustedProxies {
		_, err := parseTrustedProxy(text)
		if err != nil {
			ps.add(err.Error(), remedy.Of(err), "ingress", "trustedProxies", i)
		}
	}
}

func parseTrustedProxy(text string) (netip.Prefix, error) {
	refuse := func(cause, fix string) (netip.Prefix, error) {
		return netip.Prefix{}, remedy.Wrap(fmt.Errorf("%q %s", text, cause), "%s", fix)
	}
	prefix, _ := netip.ParsePrefix(text) // not valid after an error
	address, err := netip.ParseAddr(text)
	if err == nil && address.Zone() == "" {
		prefix = netip.PrefixFrom(address, address.BitLen())
	}
	switch {
	case !prefix.IsValid():
		return refuse("is not an IP address or a CIDR", "write one per entry, such as 192.168.1.2 or 192.168.1.0/28")
	case prefix.Addr().Is4In6():
		return refuse("is an IPv4 address in IPv6 form", "write the IPv4 address")
	case prefix.Bits() == 0:
		return refuse("would let every client choose its own address", "list only the addresses of your proxies")
	case prefix != prefix.Masked():
		fix := fmt.Sprintf("write %s for one proxy, or %s to trust the whole network", prefix.Addr(), prefix.Masked())
		return refuse("has host bits set", fix)
	}
	return prefix, nil
}
