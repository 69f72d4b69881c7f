package node

import (
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// What the site leaves out is a setting of its servers. Agents hear of it when they join.
func TestAnAgentLeavesOutWhatItsSiteDoes(t *testing.T) {
	cfg := config.Default()
	cfg.DataDir, cfg.Role = t.TempDir(), config.Agent
	log := slog.New(slog.DiscardHandler)
	if _, err := pki.Ensure(cfg.DataDir, pki.Subject{NodeName: "n1"}, &pki.Clock{}, log); err != nil {
		t.Fatal(err)
	}
	n := New(cfg, time.Time{}, log)
	if err := n.adopt(formation.Cluster{
		ClusterCIDRs: []netip.Prefix{cfg.ClusterCIDR}, ServiceCIDRs: []netip.Prefix{cfg.ServiceCIDR}, ClusterDNS: []netip.Addr{cfg.DNSAddress()},
		Disable: []string{string(config.NetworkPolicy)},
	}); err != nil {
		t.Fatal(err)
	}
	if !n.cfg.Disabled(config.NetworkPolicy) || n.cfg.Disabled(config.CoreDNS) {
		t.Errorf("it leaves out %v", n.cfg.Disable)
	}
}
