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
	return append([]string{
		"vip", "cluster-cidr", "service-cidr", "cluster-dns", "cluster-domain", "service-node-port-range", "flannel-backend",
		"https-listen-port", "tls-san", "disable", "pod-security", "hub-reach", "hub-allow",
	}, laterFlags...)
}

var laterFlags = []string{
	"disk-encryption", "disk-recipient", "secrets-encryption", "audit", "host-update-command", "ntp-server",
	"snapshot-recipient", "snapshot-schedule", "snapshot-retention", "disable-snapshots", "profile",
}

// FlagCapability returns the level from which sites report a setting, by its value or in NodeSettings.Unclear.
func FlagCapability(name string) int {
	if slices.Contains(ReportedFlags(), name) && !slices.Contains(laterFlags, name) {
		return CapabilityTrade
	}
	return CapabilityVerdict
}

// MaxFlagBytes limits one value of NodeSettings.Flags.
const MaxFlagBytes = 4096

var flagValue = regexp.MustCompile(`\A[-A-Za-z0-9.,:/*_\[\]]+\z`)

var (
	flagName  = regexp.MustCompile(`\A[a-z][-a-z0-9]{0,39}\z`)
	cronValue = regexp.MustCompile(`\A[-A-Za-z0-9.,/*@ ]+\z`)
)

// maxUnclear exceeds the number of settings that a node has.
const maxUnclear = 128

func passesOn(name, value string) bool {
	switch name {
	case "host-update-command": // any other command would run as root on the site's word
		return value == "apt"
	case "snapshot-schedule":
		return cronValue.MatchString(value)
	}
	return flagValue.MatchString(value)
}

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
		if len(value) > MaxFlagBytes || !passesOn(name, value) {
			delete(s.Flags, name)
			s.Unclear = append(s.Unclear, name)
		}
	}
	s.Unclear = slices.DeleteFunc(s.Unclear, func(name string) bool { return !flagName.MatchString(name) })
	s.Unclear = slices.Compact(slices.Sorted(slices.Values(s.Unclear[:min(len(s.Unclear), maxUnclear)])))
	if len(s.Flags) == 0 {
		s.Flags = nil
	}
}
