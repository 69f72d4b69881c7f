// Package incluster runs the fleet agent as a pod of an adopted cluster.
//
// It gives package agent what an atoll server would: a Store in Secrets instead of the datastore, and a Lease instead
// of the Raft leader. The pod's directory is only a cache, so a new pod goes on from the Secrets, also without the hub.
package incluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"path/filepath"
	"time"

	"k8s.io/client-go/discovery"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/lean"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/version"
)

// Config describes the pod.
type Config struct {
	Settings  agentpod.Settings
	Kube      *rest.Config
	Pod, Node string
	Dir       string
	Log       *slog.Logger
}

const (
	versionCheckEvery = 10 * time.Minute
	// identityWrapping is no secret. An atoll site encrypts its identity with its token, because its snapshots travel.
	// Here the identity is in a Secret, and a key in the Secret next to it would protect nothing.
	identityWrapping = "atoll adopted cluster 1"
)

var errUpgraded = errors.New("the cluster runs another version of Kubernetes")

// Run works until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	cfg.Kube = rest.CopyConfig(cfg.Kube)
	cfg.Kube.QPS, cfg.Kube.Burst = 100, 200
	server, err := discovery.NewDiscoveryClientForConfig(withTimeout(cfg.Kube, 10*time.Second))
	if err != nil {
		return err
	}
	for {
		// The agent announces one version for its lifetime, and K3s is upgraded without restarting pods.
		info, err := server.ServerVersion()
		if err != nil {
			cfg.Log.Info("waiting for the cluster's API", "err", err)
			if retry.Sleep(ctx, 2*time.Second) {
				continue
			}
			return nil
		}
		g, err := components(cfg, info.GitVersion)
		if err != nil {
			return err
		}
		runCtx, stop := context.WithCancelCause(ctx)
		g.Add(run.Func("version", func(ctx context.Context, ready func()) error {
			ready()
			for retry.Sleep(ctx, versionCheckEvery) {
				if now, err := server.ServerVersion(); err == nil && now.GitVersion != info.GitVersion {
					stop(errUpgraded)
				}
			}
			return nil
		}))
		err = g.Run(runCtx)
		if stop(nil); !errors.Is(context.Cause(runCtx), errUpgraded) {
			return err
		}
	}
}

func components(cfg Config, kubernetes string) (*run.Group, error) {
	s := cfg.Settings
	store, err := NewStore(withTimeout(cfg.Kube, 30*time.Second), agentpod.Namespace)
	if err != nil {
		return nil, err
	}
	leases, err := coordinationclient.NewForConfig(withTimeout(cfg.Kube, renewDeadline/2))
	if err != nil {
		return nil, err
	}
	proxy, err := proxyOf(s)
	if err != nil {
		return nil, err
	}
	lease := &election{leases: leases, pod: cfg.Pod}
	extraRoots := func() []byte { return []byte(s.CAs) }
	var a *agent.Agent
	keeper, err := enrol.NewKeeper(enrol.KeeperConfig{
		Client: enrol.Client{URL: s.Hub, Proxy: proxy, ExtraRoots: extraRoots}, Token: s.Token, Site: s.Site, Node: cfg.Node,
		File: filepath.Join(cfg.Dir, "identity.json"), Shared: agent.Value{KV: store, Key: "identity"}, Secret: []byte(identityWrapping),
		Leading: func() bool { _, ok := lease.leading(); return ok }, Changed: func() { a.Retry() }, Log: cfg.Log,
	})
	if err != nil {
		return nil, err
	}
	reach, _ := access.ParseRole(s.Reach) // off is no role
	a, err = agent.New(agent.Config{
		Hub: s.Hub, Identity: keeper, Node: cfg.Node, Leading: lease.leading, Kube: cfg.Kube, KV: store, Dir: cfg.Dir,
		Proxy: proxy, ExtraRoots: extraRoots, Reach: reach, Diagnose: http.HandlerFunc(refuseDiagnosis), Log: cfg.Log,
		Versions: wire.Versions{Atoll: version.Version, Kubernetes: kubernetes, Capability: wire.Capability, Adopted: true},
	})
	if err != nil {
		return nil, err
	}
	g := &run.Group{Log: cfg.Log}
	g.Add(lean.New(cfg.Log))
	elected := g.Add(lease) // stops last, so that the Lease is released once the agent has stopped
	g.Add(keeper, run.Needs(elected))
	g.Add(a, run.Needs(elected))
	return g, nil
}

func proxyOf(s agentpod.Settings) (func(*http.Request) (*url.URL, error), error) {
	if s.Proxy == "" {
		return http.ProxyFromEnvironment, nil
	}
	address, err := url.Parse(s.Proxy)
	if err != nil { // the error would quote the password
		return nil, fmt.Errorf("the proxy in the Secret %s/%s is not a URL", agentpod.Namespace, agentpod.Name)
	}
	return http.ProxyURL(address), nil
}

func refuseDiagnosis(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "the site is an adopted cluster, and atoll does not run its nodes", http.StatusNotImplemented)
}

func withTimeout(config *rest.Config, timeout time.Duration) *rest.Config {
	config = rest.CopyConfig(config)
	config.Timeout = timeout
	return config
}
