package apiservers_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/atollhq/atoll/pkg/node/apiservers"
)

func TestLists(t *testing.T) {
	const self, external, other = "https://192.0.2.7:6443", "https://198.51.100.7:6443", "https://192.0.2.70:6443"
	own := []netip.Addr{netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("198.51.100.7")}
	for _, row := range []struct {
		name      string
		got, want []string
	}{
		{"a proxy does not lead to itself", apiservers.LocalFirst("local", own, []string{self, external, other}), []string{"local", other}},
		{"the virtual IP is last", apiservers.ForAgents(self, []string{other, self}, "virtual"), []string{self, other, "virtual"}},
		{"no virtual IP", apiservers.ForAgents(self, nil, ""), []string{self}},
		{"default port", apiservers.HostPorts([]string{self, "", "https://api.example"}), []string{"192.0.2.7:6443", "api.example:443"}},
	} {
		if !slices.Equal(row.got, row.want) {
			t.Errorf("%s: %v, want %v", row.name, row.got, row.want)
		}
	}
}
