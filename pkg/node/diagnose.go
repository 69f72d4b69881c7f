package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/diagnose"
	"github.com/atollhq/atoll/internal/diagnose/collect"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/internal/clusterdns"
	"github.com/atollhq/atoll/pkg/node/internal/nodeip"
	"github.com/atollhq/atoll/pkg/node/internal/registration"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/timesync"
	"github.com/atollhq/atoll/pkg/version"
)

// DiagnoseFromOutside diagnoses a node whose process is stopped or stuck, from its files and the other servers. report
// and statusErr are the outcome of status.Ask.
func DiagnoseFromOutside(ctx context.Context, cfg config.Config, report status.Report, statusErr error, r diagnose.Request) diagnose.Archive {
	n := New(cfg, version.BuiltAt(), slog.New(slog.DiscardHandler))
	n.environ = slices.Concat(config.ServiceEnviron(config.ServiceFile), n.environ)
	n.settings.Load()
	if name, err := registration.ChooseName(cfg, n.paths, n.log); err == nil {
		n.cfg.NodeName = name.Node
	}
	n.cfg.Role = config.ServiceRole(config.ServiceFile)
	if exists(n.paths.AgentKubeconfig) && !exists(n.paths.AdminKubeconfig) { // an agent that was started by hand
		n.cfg.Role = config.Agent
	}
	return n.diagnose(ctx, r, func(context.Context) (status.Report, error) { return report, statusErr }, n.cfg.LogFile)
}

func (n *Node) diagnose(ctx context.Context, r diagnose.Request, ask func(context.Context) (status.Report, error), logFiles ...string) diagnose.Archive {
	api, closeAPI := n.diagnosisAPI(ctx)
	defer closeAPI()
	n.mu.Lock()
	hubOnline := n.hubOnline
	n.mu.Unlock()
	cfg, site := n.cfg, n.settings.Current().Accepted
	router, _ := nodeip.DefaultGateway()
	dropIns, _ := filepath.Glob(config.DefaultFile + ".d/*.yaml") // the pattern is valid
	subject := collect.Node{
		Config: cfg, Version: version.Version, Built: version.BuiltAt(), Environ: n.environ,
		Status: ask, API: api, NTP: n.askNTP,
		Router: router, Proxy: n.egress().Proxy, HubConnected: hubOnline, ResolvConf: clusterdns.HostResolvConf(n.cfg.ResolvConf),
		ServiceLog: func(ctx context.Context, maxBytes int64) ([]byte, error) {
			return collect.ServiceLog(ctx, config.InstalledService(config.ServiceFile), logFiles, maxBytes)
		},
		KernelLog: collect.KernelLog, PodLogDir: "/var/log/pods",
		LogFiles: []string{
			n.paths.ContainerdLog, filepath.Join(n.paths.Ingress, "proxy.log"), filepath.Join(n.paths.Volumes, "replicator.log"),
		},
		SiteSettings: site.Spec,
		SecretFiles:  []string{cfg.TokenFile, cfg.AgentTokenFile, cfg.HubTokenFile, n.paths.SiteToken, n.paths.ServerToken, n.paths.AgentToken},
		ConfigFiles:  append(dropIns, config.DefaultFile, cfg.PrivateRegistry, cfg.SnapshotS3Keys, n.paths.SiteSettings),
	}
	for _, f := range n.siteDNS().Forwarders {
		if f.Zone == "." {
			subject.Forwarders = f.Servers
		}
	}
	return collect.Archive(ctx, subject, r)
}

// diagnosisAPI reads as the administrator on a server. An agent has one identity for lists and another for Secrets.
func (n *Node) diagnosisAPI(ctx context.Context) (get func(ctx context.Context, path, accept string) ([]byte, error), done func()) {
	var others []string
	for _, addr := range n.settings.Current().Nodes {
		others = append(others, "https://"+netip.AddrPortFrom(addr, uint16(n.cfg.HTTPSPort)).String()) //nolint:gosec // checked by config
	}
	forLists, forSecrets := n.paths.AdminKubeconfig, n.paths.AdminKubeconfig
	if n.cfg.Role == config.Agent {
		forLists, forSecrets = n.paths.AgentKubeconfig, n.paths.KubeletKubeconfig
	}
	lists, err := readAPI(ctx, forLists, others...)
	secrets := lists
	if err == nil && forSecrets != forLists {
		secrets, err = readAPI(ctx, forSecrets, others...)
	}
	if err != nil {
		return func(context.Context, string, string) ([]byte, error) { return nil, err }, func() {}
	}
	return func(ctx context.Context, path, accept string) ([]byte, error) {
		if strings.Contains(path, "/secrets") {
			return secrets.Get(ctx, path, accept)
		}
		return lists.Get(ctx, path, accept)
	}, func() { lists.Close(); secrets.Close() }
}

// readAPI connects with the identity of a kubeconfig, to its server or else to one of the others.
func readAPI(ctx context.Context, kubeconfig string, others ...string) (*collect.API, error) {
	cfg, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("read the node's kubeconfig: %w", err)
	}
	identity, err := rest.TLSConfigFor(cfg)
	if err != nil {
		return nil, fmt.Errorf("read the node's kubeconfig: %w", err)
	}
	return collect.Connect(ctx, identity, append([]string{cfg.Host}, others...)...), nil
}

// askNTP asks the node's NTP servers now. The clock watcher's last result may be ten minutes old.
func (n *Node) askNTP(ctx context.Context) (samples []diagnose.ClockSample) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	upstream := timesync.Upstream{
		Node: n.cfg.NTPServers, Gateway: nodeip.DefaultGateway,
		Site: func() []string { return n.settings.Current().Accepted.Spec.NTP.Servers },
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
