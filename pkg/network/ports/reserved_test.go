package ports_test

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/ports"
)

func TestEveryFixedPortIsReserved(t *testing.T) {
	reserved := slices.Concat(
		ports.Reserved(config.Config{HTTPSPort: 7443, FlannelBackend: "vxlan", DiskEncryption: "peers"}),
		ports.Reserved(config.Config{HTTPSPort: 7443, FlannelBackend: "wireguard-native"}),
	)
	for _, p := range ports.Table(7443) {
		ofIngress := p.First == 80 || p.First == 443 || p.First != p.Last
		same := func(r ports.Reservation) bool {
			return r.Protocol == p.Protocol && r.Number == p.First && r.Address == p.Address
		}
		if slices.ContainsFunc(reserved, same) == (ofIngress || p.First == 0) {
			t.Errorf("%s: Table and Reserved disagree", p)
		}
	}
}
