package wire_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestNodeSettingsAreCleaned(t *testing.T) {
	report := wire.RecoveryReport{Settings: &wire.NodeSettings{VirtualIP: "192.0.2.9 --debug", Unclear: []string{"\x1b[2J"}, Flags: map[string]string{
		"hub-allow": "shell,192.0.2.0/24:*,[2001:db8::1]:22", "cluster-domain": "a;b", "tls-san": strings.Repeat("a", wire.MaxFlagBytes+1),
		"kubelet-arg": "x",
	}}}
	if err := report.Check(); err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(*report.Settings), "{ map[hub-allow:shell,192.0.2.0/24:*,[2001:db8::1]:22] [cluster-domain tls-san]}"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOnlyTheBuiltInUpdateCommandIsPassedOn(t *testing.T) {
	for command, want := range map[string]string{"apt": "map[host-update-command:apt] []", "/opt/update": "map[] [host-update-command]"} {
		s := wire.NodeSettings{Flags: map[string]string{"host-update-command": command}}
		if s.Clean(); fmt.Sprint(s.Flags, s.Unclear) != want {
			t.Errorf("%s: got %+v, want %s", command, s, want)
		}
	}
}

func FuzzNodeSettings(f *testing.F) {
	f.Add([]byte(`{"virtualIP":"192.0.2.9","flags":{"vip":"auto","hub-allow":"it's\n"},"unclear":["x"]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var s wire.NodeSettings
		if json.Unmarshal(data, &s) != nil {
			return
		}
		s.Clean()
		for name, value := range s.Flags {
			if name == "snapshot-schedule" {
				value = strings.ReplaceAll(value, " ", "")
			}
			if !slices.Contains(wire.ReportedFlags(), name) || strings.ContainsAny(value+s.VirtualIP, " \t\n'\"`$\\;&|<>()%") {
				t.Errorf("%q is %q", name, value)
			}
		}
	})
}
