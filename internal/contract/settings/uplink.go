package settings

import (
	"fmt"
	"net/netip"
	"path"
	"strings"
)

// Uplink says how the site recognises its metered backup link. docs/site/backup-link.md describes the fields.
type Uplink struct {
	MeteredAddresses  List `json:"meteredAddresses,omitempty"`
	MainAddresses     List `json:"mainAddresses,omitempty"`
	MeteredInterfaces List `json:"meteredInterfaces,omitempty"`
	Allow             struct {
		Images  bool `json:"images,omitempty"`
		Backups bool `json:"backups,omitempty"`
		Logs    bool `json:"logs,omitempty"`
	} `json:"allow,omitzero"`
}

// List has entries with any number of comma-separated items, so that one site variable can hold none or several.
type List []string

// Items returns the items of all entries.
func (l List) Items() []string {
	return strings.Fields(strings.ReplaceAll(strings.Join(l, " "), ",", " "))
}

// ParseRange reads an IP address or a CIDR range.
func ParseRange(text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(text); err == nil {
		return addr.Unmap().Prefix(addr.Unmap().BitLen())
	}
	return netip.ParsePrefix(text)
}

func (u *Uplink) validate(ps *problems) {
	if u == nil {
		return
	}
	check := func(field string, list List, want string, valid func(string) bool) {
		for i := range list {
			for _, item := range list[i : i+1].Items() {
				if !valid(item) {
					ps.add(fmt.Sprintf("%q is not valid here", item), "write "+want, "uplink", field, i)
				}
			}
		}
	}
	const ranges = "an IP address or a range, as 198.51.100.0/24 or 2001:db8::/32"
	isRange := func(item string) bool { p, err := ParseRange(item); return err == nil && !p.Addr().Is4In6() }
	check("meteredAddresses", u.MeteredAddresses, ranges, isRange)
	check("mainAddresses", u.MainAddresses, ranges, isRange)
	check("meteredInterfaces", u.MeteredInterfaces, "an interface's name or a pattern, as wwan0 or wwan*", func(item string) bool {
		_, err := path.Match(item, "")
		return err == nil && !strings.ContainsAny(item, "/:")
	})
}
