package cli

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/pkg/config"
)

// reportedFlags returns the settings of wire.ReportedFlags that are not at their default.
func reportedFlags(cfg config.Config) map[string]string {
	flags, defaults := flagValues(cfg), flagValues(config.Default())
	maps.DeleteFunc(flags, func(name, value string) bool { return value == defaults[name] })
	return flags
}

func flagValues(cfg config.Config) map[string]string {
	list := func(entries []string) string {
		entries = slices.Clone(entries)
		for i, entry := range entries {
			entries[i] = strings.ToLower(strings.TrimSpace(entry))
		}
		slices.Sort(entries)
		return strings.Join(slices.Compact(entries), ",")
	}
	if cfg.DisableNetworkPolicy {
		cfg.Disable = append(slices.Clip(cfg.Disable), string(config.NetworkPolicy))
	}
	dns, _ := cfg.ClusterDNS.MarshalText() // empty for the zero address, and never an error
	return map[string]string{
		"vip": cfg.VIP, "cluster-cidr": cfg.ClusterCIDR.String(), "service-cidr": cfg.ServiceCIDR.String(), "cluster-dns": string(dns),
		"cluster-domain": cfg.ClusterDomain, "service-node-port-range": cfg.NodePortRange.String(), "flannel-backend": cfg.FlannelBackend,
		"https-listen-port": strconv.Itoa(cfg.HTTPSPort), "tls-san": list(cfg.TLSSAN), "disable": list(cfg.Disable),
		"pod-security": cfg.PodSecurity, "hub-reach": cfg.HubReach, "hub-allow": list(cfg.HubAllow),
	}
}
