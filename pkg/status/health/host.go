package health

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/host/hostcheck"
	"github.com/atollhq/atoll/pkg/kube/metrics"
	"github.com/atollhq/atoll/pkg/network/hostnet/firewall"
	"github.com/atollhq/atoll/pkg/network/nodeip"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/runtime/bundle"
	"github.com/atollhq/atoll/pkg/status"
)

// CheckMachine runs all host checks. atoll need not be installed, and nothing is left behind.
func CheckMachine(ctx context.Context, cfg config.Config, built time.Time, log *slog.Logger) []hostcheck.Result {
	check := HostCheck(cfg, built)
	check.Firewall = func() ([]error, error) {
		tracker := nodeip.New(nodeip.Config{
			Fixed: cfg.NodeIP, VIPs: func() []netip.Addr { return nil }, HomeFile: layout.New(cfg.DataDir).HomeUplink,
		}, log)
		addr, _ := tracker.Candidate() // without an address, rules for a named interface do not match
		blocks, err := Firewall(cfg, addr).Inspect()
		return firewall.Explain(blocks), err
	}
	nft, remove, err := bundledNFT(cfg.DataDir, log)
	defer remove()
	if err != nil {
		log.Warn("the bundled nft cannot be used, trying the machine's", "err", err, "try", remedy.Of(err))
	} else {
		check.NFT = nft
	}
	return hostcheck.Run(ctx, check)
}

// Firewall describes a node to the check of the host's firewall.
func Firewall(cfg config.Config, nodeIP netip.Addr) firewall.Config {
	return firewall.Config{PodRange: cfg.ClusterCIDR.Masked(), NodeIP: nodeIP, APIPort: cfg.HTTPSPort, Server: cfg.Role != config.Agent}
}

// bundledNFT returns the nft that a node would use: the unpacked one, or one in a temporary directory that remove
// deletes.
func bundledNFT(dataDir string, log *slog.Logger) (nft string, remove func(), err error) {
	remove = func() {}
	b, err := bundle.Open(dataDir, log)
	if err != nil {
		return "", remove, err
	}
	nft = filepath.Join(b.Paths().Bin, "nft")
	if _, err := os.Stat(nft); err == nil {
		return nft, remove, nil
	}
	dir, err := os.MkdirTemp("", "atoll-check-")
	if err != nil {
		return "", remove, err
	}
	remove = func() { _ = os.RemoveAll(dir) }
	if b, err = bundle.Open(dir, log); err != nil {
		return "", remove, err
	}
	paths, err := b.Unpack()
	return filepath.Join(paths.Bin, "nft"), remove, err
}

// HostCheck returns what to check on a machine that is to run a node with this configuration.
func HostCheck(cfg config.Config, built time.Time) hostcheck.Config {
	bind := netip.IPv4Unspecified()
	if cfg.BindAddress.IsValid() {
		bind = cfg.BindAddress
	}
	ports := hostcheck.Ports(cfg.Role != config.Agent, bind, cfg.HTTPSPort, config.ProxyPort(cfg.HTTPSPort))
	if cfg.Role != config.Agent && !cfg.Disabled(config.MetricsServer) {
		ports = append(ports, hostcheck.Port{Number: metrics.Port, Addr: netip.AddrFrom4([4]byte{127, 0, 0, 1}), For: "metrics API", Minor: true})
	}
	return hostcheck.Config{
		DataDir: cfg.DataDir, KubeletDir: layout.KubeletDir, Snapshotter: cfg.Snapshotter, VXLAN: cfg.FlannelBackend == "vxlan",
		ResolvConf: cfg.ResolvConf, Ports: ports, Built: built, APIPort: cfg.HTTPSPort, PodRange: cfg.ClusterCIDR,
		WireGuard: cfg.FlannelBackend == "wireguard-native",
	}
}

// CheckAtStart runs the host checks with the nft binary at that path. It returns an error if the machine cannot run a
// node, and otherwise the warnings for the status page.
func CheckAtStart(ctx context.Context, cfg hostcheck.Config, nft string, log *slog.Logger) (notes []status.Problem, err error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	cfg.Starting, cfg.NFT = true, nft
	results := hostcheck.Run(ctx, cfg)
	if err := hostcheck.Required(results); err != nil {
		return nil, remedy.Wrap(fmt.Errorf("this machine cannot run a node: %w", err), "`atoll check-config` shows all checks")
	}
	for _, r := range results {
		if r.Name == "firewall" { // package hostnet follows the rules themselves
			continue
		}
		if r.Level == hostcheck.Warn || r.Level == hostcheck.Fail {
			log.Warn("host check", "check", r.Name, "finding", r.Detail, "try", r.Remedy)
			if r.Name == "clock" { // usually corrected a moment later, and the status page has its own clock check
				continue
			}
			notes = append(notes, status.Problem{Severity: status.Note, Text: r.Name + ": " + r.Detail, Remedy: r.Remedy})
		}
	}
	return notes, nil
}
