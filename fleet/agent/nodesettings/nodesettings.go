// Package nodesettings merges the settings of a site's servers into those for blank ones.
package nodesettings

import (
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Merge takes each server's flags, in a stable order. Where servers differ, the result opens nothing that one of them
// keeps closed: a list has the entries that all have, and a level is the strictest. A flag without a value is one
// that the server has and does not pass on.
func Merge(servers []map[string]string) wire.NodeSettings {
	merged := wire.NodeSettings{Flags: map[string]string{}}
	for _, name := range wire.ReportedFlags() {
		var values []string
		for _, flags := range servers {
			values = append(values, flags[name])
		}
		if values = slices.Compact(values); len(values) > 1 {
			merged.Unclear = append(merged.Unclear, name)
		}
		if value := choose(name, values); value != "" {
			merged.Flags[name] = value
		}
	}
	for _, flags := range servers {
		for name, value := range flags {
			if value == "" && !slices.Contains(merged.Unclear, name) {
				merged.Unclear = append(merged.Unclear, name)
			}
		}
	}
	merged.Clean()
	return merged
}

// choose picks among the servers' values, where "" is the default.
func choose(name string, values []string) string {
	if len(values) == 0 {
		return ""
	}
	var strictestFirst []string
	switch name {
	case "hub-allow", "tls-san", "disable":
		common := slices.DeleteFunc(strings.Split(values[0], ","), func(entry string) bool {
			return slices.ContainsFunc(values, func(list string) bool { return !slices.Contains(strings.Split(list, ","), entry) })
		})
		return strings.Join(common, ",")
	case "hub-reach":
		strictestFirst = []string{"off", "viewer", "operator", ""}
	case "pod-security":
		strictestFirst = []string{"restricted", "", "privileged"}
	case "disk-encryption":
		strictestFirst = []string{"peers", "tpm", ""}
	case "secrets-encryption", "audit", "disable-snapshots", "host-update-command":
		return slices.Min(values) // the default, if any server has that
	default:
		strictestFirst = []string{""} // any value comes before none, which is also what an older server reports
	}
	return slices.MinFunc(values, func(a, b string) int { return slices.Index(strictestFirst, a) - slices.Index(strictestFirst, b) })
}
