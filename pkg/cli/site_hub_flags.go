package cli

import (
	"maps"
	"reflect"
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

// ownFlags need no mention in a restore: the install command sets them anew, or they belong to one machine.
var ownFlags = []string{
	"token", "token-file", "server", "hub", "hub-token", "hub-token-file", "hub-ca-file", "hub-site",
	"node-name", "with-node-id", "node-ip", "advertise-address", "debug", "v", "log", "alsologtostderr",
	"disable-network-policy", // reported as part of disable
}

// flagsForHub adds to reportedFlags every other setting that is not at its default, without the value, which may be a
// secret or a path. The names come from Config, so a restore also mentions a setting that is added later.
func flagsForHub(cfg config.Config) map[string]string {
	flags := reportedFlags(cfg)
	given, defaults := reflect.ValueOf(cfg), reflect.ValueOf(config.Default())
	for i := range given.NumField() {
		name, _, _ := strings.Cut(given.Type().Field(i).Tag.Get("name"), ",")
		if name == "" || flags[name] != "" || slices.Contains(ownFlags, name) {
			continue
		}
		value := given.Field(i)
		empty := (value.Kind() == reflect.Slice || value.Kind() == reflect.Map) && value.Len() == 0
		if !empty && !reflect.DeepEqual(value.Interface(), defaults.Field(i).Interface()) {
			flags[name] = ""
		}
	}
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
	update := ""
	if cfg.HostUpdateCommand == "apt" { // any other command is a file that a blank node lacks
		update = cfg.HostUpdateCommand
	}
	return map[string]string{
		"vip": cfg.VIP, "cluster-cidr": cfg.ClusterCIDR.String(), "service-cidr": cfg.ServiceCIDR.String(), "cluster-dns": string(dns),
		"cluster-domain": cfg.ClusterDomain, "service-node-port-range": cfg.NodePortRange.String(), "flannel-backend": cfg.FlannelBackend,
		"https-listen-port": strconv.Itoa(cfg.HTTPSPort), "tls-san": list(cfg.TLSSAN), "disable": list(cfg.Disable),
		"pod-security": cfg.PodSecurity, "hub-reach": cfg.HubReach, "hub-allow": list(cfg.HubAllow),
		"disk-encryption": cfg.DiskEncryption, "disk-recipient": list(cfg.DiskRecipients),
		"secrets-encryption": strconv.FormatBool(cfg.SecretsEncryption), "audit": strconv.FormatBool(cfg.Audit),
		"profile": cfg.Profile, "host-update-command": update, "ntp-server": strings.Join(cfg.NTPServers, ","),
		"snapshot-recipient": strings.Join(cfg.SnapshotRecipients, ","), "snapshot-schedule": cfg.SnapshotSchedule,
		"snapshot-retention": strconv.Itoa(cfg.SnapshotRetention), "disable-snapshots": strconv.FormatBool(cfg.DisableSnapshots),
	}
}
