package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/hostcheck"
	"github.com/atollhq/atoll/pkg/kube/metrics"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/runtime/bundle"
	"github.com/atollhq/atoll/pkg/status"
)

// CheckMachine makes all checks for a machine on which nothing of atoll need be installed yet. It leaves nothing behind.
func CheckMachine(ctx context.Context, cfg config.Config, built time.Time, log *slog.Logger) []hostcheck.Result {
	check := HostCheck(cfg, built)
	nft, remove, err := carriedNFT(cfg.DataDir, log)
	defer remove()
	if err != nil {
		log.Warn("the bundled nft cannot be used, trying the machine's", "err", err, "try", remedy.Of(err))
	} else {
		check.NFT = nft
	}
	return hostcheck.Run(ctx, check)
}

// carriedNFT returns the nft that a node would use: the unpacked one, or one in a temporary folder until remove is called.
func carriedNFT(dataDir string, log *slog.Logger) (nft string, remove func(), err error) {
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

// HostCheck says what is checked of a machine that is to run a node with these settings.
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
		DataDir: cfg.DataDir, KubeletDir: KubeletDir, Snapshotter: cfg.Snapshotter, VXLAN: cfg.FlannelBackend == "vxlan",
		ResolvConf: cfg.ResolvConf, Ports: ports, Built: built,
	}
}

// checkHost refuses to start where a node could not work, and remembers the rest for the status page.
func (n *Node) checkHost(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	cfg := HostCheck(n.cfg, n.clock.Built)
	cfg.Starting, cfg.NFT = true, n.bundle.Paths().Bin+"/nft"
	results := hostcheck.Run(ctx, cfg)
	if err := hostcheck.Required(results); err != nil {
		return remedy.Wrap(fmt.Errorf("this machine cannot run a node: %w", err), "`atoll check-config` shows all checks")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range results {
		if r.Level == hostcheck.Warn || r.Level == hostcheck.Fail {
			n.log.Warn("host check", "check", r.Name, "finding", r.Detail, "try", r.Remedy)
			if r.Name == "clock" { // it is put right a moment later, and the status page looks at it by itself
				continue
			}
			n.host = append(n.host, status.Problem{Severity: status.Note, Text: r.Name + ": " + r.Detail, Remedy: r.Remedy})
		}
	}
	return nil
}
