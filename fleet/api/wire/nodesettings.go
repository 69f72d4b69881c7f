package wire

import (
	"maps"
	"net/netip"
	"regexp"
	"slices"
)

// NodeSettings is how a site's servers are configured, as far as blank ones need the same to become the same site.
// The hub only remembers and shows this: a node takes no setting from the hub.
type NodeSettings struct {
	// VirtualIP is the address in force, whether vip names it, auto chose it or the SiteSettings set it.
	VirtualIP string `json:"virtualIP,omitempty"`
	// Flags holds the settings of ReportedFlags that are not at their default, by name. Lists have commas.
	Flags map[string]string `json:"flags,omitempty"`
	// Unclear names the settings in which the servers differ, or whose value cannot be passed on.
	Unclear []string `json:"unclear,omitempty"`
}

// ReportedFlags lists the names that NodeSettings.Flags may have. None holds a secret or names a file or a command.
func ReportedFlags() []string {
	return []string{
		"vip", "cluster-cidr", "service-cidr", "cluster-dns", "cluster-domain", "service-node-port-range", "flannel-backend",
		"https-listen-port", "tls-san", "disable", "pod-security", "hub-reach", "hub-allow",
	}
}

// MaxFlagBytes limits one value of NodeSettings.Flags.
const MaxFlagBytes = 4096

var flagValue = regexp.MustCompile(`\A[-A-Za-z0-9.,:/*_\[\]]+\z`)

// Clean drops what must not reach an install command, which a person runs as root. An invalid value is no error,
// because the report that carries it also fetches the site's orders. s may be nil.
func (s *NodeSettings) Clean() {
	if s == nil {
		return
	}
	if addr, err := netip.ParseAddr(s.VirtualIP); err != nil || !addr.Is4() {
		s.VirtualIP = ""
	}
	unknown := func(name string) bool { return !slices.Contains(ReportedFlags(), name) }
	maps.DeleteFunc(s.Flags, func(name, _ string) bool { return unknown(name) }) // of a newer site
	for name, value := range s.Flags {
		if len(value) > MaxFlagBytes || !flagValue.MatchString(value) {
			delete(s.Flags, name)
			s.Unclear = append(s.Unclear, name)
		}
	}
	s.Unclear = slices.Compact(slices.Sorted(slices.Values(slices.DeleteFunc(s.Unclear, unknown))))
	if len(s.Flags) == 0 {
		s.Flags = nil
	}
}
