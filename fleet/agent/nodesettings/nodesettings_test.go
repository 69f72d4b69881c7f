package nodesettings_test

import (
	"fmt"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/nodesettings"
)

func TestMerge(t *testing.T) {
	type flags = map[string]string
	for name, row := range map[string]struct {
		servers []flags
		want    string
	}{
		"the defaults":     {[]flags{{}, {}}, "map[] []"},
		"alike":            {[]flags{{"vip": "auto", "hub-allow": "reboot,shell"}, {"vip": "auto", "hub-allow": "reboot,shell"}}, "map[hub-allow:reboot,shell vip:auto] []"},
		"one allows more":  {[]flags{{"hub-allow": "reboot,shell"}, {"hub-allow": "reboot"}}, "map[hub-allow:reboot] [hub-allow]"},
		"one allows none":  {[]flags{{"hub-allow": "shell"}, {}}, "map[] [hub-allow]"},
		"one limits roles": {[]flags{{}, {"hub-reach": "viewer"}, {"hub-reach": "operator"}}, "map[hub-reach:viewer] [hub-reach]"},
		"one is not encrypted": {
			[]flags{{}, {"disk-encryption": "tpm", "disk-recipient": "age1a"}},
			"map[disk-encryption:tpm disk-recipient:age1a] [disk-encryption disk-recipient]",
		},
		"one takes no updates": {[]flags{{"host-update-command": "apt"}, {}}, "map[] [host-update-command]"},
		"a secret":             {[]flags{{"hub-proxy": ""}, {"hub-proxy": ""}}, "map[] [hub-proxy]"},
		"one is privileged":    {[]flags{{"pod-security": "privileged"}, {}}, "map[] [pod-security]"},
	} {
		merged := nodesettings.Merge(row.servers)
		if got := fmt.Sprint(merged.Flags, merged.Unclear); got != row.want {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
	}
}
