package support

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/host/timesync"
	"github.com/atollhq/atoll/pkg/network/dns/clusterdns"
	"github.com/atollhq/atoll/pkg/network/nodeip"
	"github.com/atollhq/atoll/pkg/network/resolvconf"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/diagnose/collect"
	"github.com/atollhq/atoll/pkg/version"
)

// Diagnose builds this node's archive. ask returns the node's status, and logFiles may hold the service's log.
func (s *Service) Diagnose(ctx context.Context, r diagnose.Request, ask func(context.Context) (status.Report, error),
	logFiles ...string,
) diagnose.Archive {
	api, closeAPI := s.diagnosisAPI(ctx)
	defer closeAPI()
	hubOnline := s.cfg.HubOnline()
	cfg, site := s.cfg.Node(), s.cfg.Settings().Accepted
	cfg.Hub = currentHub(cfg)
	paths := s.cfg.Paths
	router, _ := nodeip.DefaultGateway()
	dropIns, _ := filepath.Glob(config.DefaultFile + ".d/*.yaml") // the pattern is valid
	subject := collect.Node{
		Config: cfg, Version: version.Version, Built: version.BuiltAt(), Environ: s.cfg.Environ,
		Status: ask, API: api, NTP: s.askNTP,
		Router: router, Proxy: s.cfg.Egress().Proxy, HubConnected: hubOnline, ResolvConf: resolvconf.Upstream(cfg.ResolvConf),
		ServiceLog: func(ctx context.Context, maxBytes int64) ([]byte, error) {
			return collect.ServiceLog(ctx, config.InstalledService(config.ServiceFile), logFiles, maxBytes)
		},
		KernelLog: collect.KernelLog, PodLogDir: "/var/log/pods",
		LogFiles: []string{
			paths.ContainerdLog, filepath.Join(paths.Ingress, "proxy.log"), filepath.Join(paths.Volumes, "replicator.log"),
		},
		SiteSettings: site.Spec,
		SecretFiles:  []string{cfg.TokenFile, cfg.AgentTokenFile, cfg.HubTokenFile, paths.SiteToken, paths.ServerToken, paths.AgentToken},
		ConfigFiles:  append(dropIns, config.DefaultFile, cfg.PrivateRegistry, cfg.SnapshotS3Keys, paths.SiteSettings),
	}
	if !r.NoPodLogs { // paths may hold customers' data too
		subject.LogFiles = append(subject.LogFiles, filepath.Join(paths.Ingress, "failed.log"))
	}
	for _, f := range clusterdns.Site(s.cfg.Settings(), cfg.ClusterCIDR, cfg.ResolvConf).Forwarders {
		if f.Zone == "." {
			subject.Forwarders = f.Servers
		}
	}
	return collect.Archive(ctx, subject, r)
}

// diagnoseRunning diagnoses this process's node.
func (s *Service) diagnoseRunning(ctx context.Context, r diagnose.Request) (diagnose.Archive, error) {
	if !s.diagnosing.TryLock() { // each one holds megabytes
		return diagnose.Archive{}, errors.New("another diagnosis of this node is running")
	}
	defer s.diagnosing.Unlock()
	ask := func(ctx context.Context) (status.Report, error) { return status.Ask(ctx, layout.StatusSocket) }
	return s.Diagnose(ctx, r, ask, s.cfg.Node().LogFile, "/proc/self/fd/2"), nil
}

// diagnoseSite merges the archives of all nodes that answer.
func (s *Service) diagnoseSite(ctx context.Context, r diagnose.Request) (diagnose.Archive, error) {
	var others []string
	add := func(name string) {
		if name != "" && name != s.cfg.Node().NodeName && !slices.Contains(others, name) {
			others = append(others, name)
		}
	}
	routes := s.cfg.Peers.Routes(ctx)
	for _, server := range routes.Members {
		add(server.Name)
	}
	nodes, listErr := s.listNodes(ctx)
	for _, node := range nodes {
		add(node.Name)
	}
	r.MaxBytes = min(r.MaxBytes, diagnose.SiteBytes/int64(len(others)+1))
	archive, err := collect.Site(ctx, others, func(ctx context.Context) (diagnose.Archive, error) { return s.diagnoseRunning(ctx, r) },
		func(ctx context.Context, name string) (diagnose.Archive, error) {
			to, request := routes.Client(name), diagnose.Request{MaxBytes: r.MaxBytes, NoPodLogs: r.NoPodLogs, NoCluster: true}
			if !to.OverLAN { // on a broken pod network, a dial fails in seconds and an old connection hangs
				to.HTTP.CloseIdleConnections()
			}
			return diagnose.Fetch(ctx, to.HTTP, to.URL(peerDiagnosisPath), request, r.MaxBytes)
		})
	if listErr != nil {
		archive.Report.Nodes = append(archive.Report.Nodes, diagnose.Unanswered("(agents)", fmt.Errorf("list the nodes: %w", listErr)))
	}
	return archive, err
}

// askNTP asks the node's NTP servers now. The clock watcher's last result may be ten minutes old.
func (s *Service) askNTP(ctx context.Context) (samples []diagnose.ClockSample) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	upstream := timesync.Upstream{
		Node: s.cfg.Node().NTPServers, Gateway: nodeip.DefaultGateway,
		Site: func() []string { return s.cfg.Settings().Accepted.Spec.NTP.Servers },
		Host: func() []string { return timesync.HostServers(os.DirFS("/")) },
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, source := range upstream.Sources(timesync.Status{}) {
		wg.Go(func() {
			if sample, err := source.Ask(ctx); err == nil {
				mu.Lock()
				defer mu.Unlock()
				samples = append(samples, diagnose.ClockSample{Name: source.Name(), Source: diagnose.FromNTP, Offset: sample.Offset})
			}
		})
	}
	wg.Wait()
	return samples
}
