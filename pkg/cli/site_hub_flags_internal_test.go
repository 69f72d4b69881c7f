package cli

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/config"
)

func TestReportedFlags(t *testing.T) {
	cfg := config.Default()
	if names := slices.Sorted(maps.Keys(flagValues(cfg))); !slices.Equal(names, slices.Sorted(slices.Values(wire.ReportedFlags()))) {
		t.Errorf("the node reports %v, and the hub takes %v", names, wire.ReportedFlags())
	}
	cfg.VIP, cfg.ServiceCIDR, cfg.HubAllow, cfg.HubReach = "auto", netip.MustParsePrefix("10.9.0.0/16"), []string{"Shell", " reboot"}, "viewer"
	cfg.DisableNetworkPolicy, cfg.Token = true, config.NewSecret("secret")
	want := "map[disable:network-policy hub-allow:reboot,shell hub-reach:viewer service-cidr:10.9.0.0/16 vip:auto]"
	if got := fmt.Sprint(reportedFlags(cfg)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTheHubLearnsOnlyTheNamesOfOtherSettings(t *testing.T) {
	cfg := config.Default()
	cfg.DiskEncryption, cfg.DiskRecipients, cfg.NodeName = "peers", []string{"age1b", "age1a"}, "n1"
	cfg.HostUpdateCommand, cfg.HubProxy, cfg.Token = "/opt/update", config.NewSecret("http://u:p@proxy"), config.NewSecret("secret")
	want := "map[disk-encryption:peers disk-recipient:age1a,age1b host-update-command: hub-proxy:]"
	if got := fmt.Sprint(flagsForHub(cfg)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
