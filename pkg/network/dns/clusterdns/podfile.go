package clusterdns

import (
	"context"
	"log/slog"
	"net/netip"
	"os"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/network/resolvconf"
)

// PodFile is the component that keeps the resolv.conf from which the kubelet takes each new pod's search domains, and
// the name servers of pods with dnsPolicy Default. The host's own file may be missing, or name only a stub resolver.
type PodFile struct {
	Path       string
	Configured string     // the value of --resolv-conf
	ClusterDNS netip.Addr // zero if atoll does not serve it
	Log        *slog.Logger
}

// Name implements run.Component.
func (PodFile) Name() string { return "pod-resolv-conf" }

// Run implements run.Component.
func (p PodFile) Run(ctx context.Context, ready func()) error {
	ready()
	for range loop.Every(ctx, publishEvery) {
		if err := p.write(); err != nil {
			p.Log.Debug("the pods' resolv.conf is not written", "err", err)
		}
	}
	return nil
}

// Prepare writes the file and returns its path. If that fails, as on a full disk, pods start with the last
// one, or else with the host's.
func (p PodFile) Prepare() string {
	if err := p.write(); err != nil {
		p.Log.Warn("the pods' resolv.conf is not written", "err", err)
	}
	if _, err := os.Stat(p.Path); err != nil {
		return resolvconf.Upstream(p.Configured)
	}
	return p.Path
}

func (p PodFile) write() error {
	_, err := atomicfile.WriteIfChanged(p.Path, []byte(forPods(resolvconf.OfHost(p.Configured), p.ClusterDNS).String()+"\n"), 0o644)
	return err
}

// forPods names the cluster DNS only as a last resort: a pod with dnsPolicy Default may be the cluster DNS's upstream.
func forPods(host resolvconf.File, clusterDNS netip.Addr) resolvconf.File {
	f := host.WithoutStubs()
	if len(f.Servers) == 0 && clusterDNS.IsValid() {
		f.Servers = []string{clusterDNS.String()}
	}
	return f
}
