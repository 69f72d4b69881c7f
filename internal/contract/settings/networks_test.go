package settings_test

import (
	"net/netip"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestBadNetworksAreRefused(t *testing.T) {
	const good = "{name: a, subnet: 10.20.0.0/24, virtualIPs: [10.20.0.9], namespaces: [pos]}"
	cluster := settings.Cluster{
		LAN:  netip.MustParsePrefix("192.168.1.0/24"),
		Pods: netip.MustParsePrefix("10.42.0.0/16"), Services: netip.MustParsePrefix("10.43.0.0/16"),
	}
	for networks, want := range map[string]string{
		good:                              "",
		"{name: A, subnet: 10.20.0.0/24}": "networks.0.name",
		good + ",{name: a, subnet: 10.21.0.0/24}": "networks.1.name: network a is listed twice",
		good + ",{name: b, subnet: 10.20.0.0/16}": "overlaps the subnet of network a",

		"{name: a, subnet: ''}":             "is not an IPv4 subnet",
		"{name: a, subnet: 10.20.0.1/24}":   "is not an IPv4 subnet",
		"{name: a, subnet: 0.0.0.0/0}":      "is not an IPv4 subnet",
		"{name: a, subnet: 127.0.0.0/8}":    "is not an IPv4 subnet",
		"{name: a, subnet: 'fd00::/16'}":    "is not an IPv4 subnet",
		"{name: a, subnet: 192.168.0.0/16}": "the servers' own subnet",
		"{name: a, subnet: 172.16.0.0/24}":  "contains 172.16.0.5",
		"{name: a, subnet: 172.17.0.0/24}":  "contains spec.virtualIP",
		"{name: a, subnet: 10.43.7.0/24}":   "the Service range",

		"{name: a, subnet: 10.20.0.0/24, virtualIPs: ['']}":                   "virtualIPs.0",
		"{name: a, subnet: 10.20.0.0/24, virtualIPs: [10.20.0.255]}":          "is not a host address",
		"{name: a, subnet: 10.20.0.0/24, virtualIPs: [10.21.0.9]}":            "is not a host address",
		"{name: a, subnet: 10.20.0.0/24, virtualIPs: [10.20.0.9, 10.20.0.9]}": "listed twice",
		"{name: a, subnet: 10.20.0.0/24, namespaces: ['pos-*']}":              "namespaces.0",
	} {
		var spec settings.Spec
		checktest.NoError(t, yaml.UnmarshalStrict([]byte("{virtualIP: 172.17.0.9, networks: ["+networks+"]}"), &spec))
		got := append(spec.Validate(), spec.CheckNetworks(cluster, []netip.Addr{netip.MustParseAddr("172.16.0.5")})...)
		if want == "" && len(got) == 0 {
			continue
		}
		if want == "" || len(got) != 1 || !strings.Contains(got[0].String(), want) || got[0].Remedy == "" {
			t.Errorf("%s: %v, want %q", networks, got, want)
		}
	}
}
