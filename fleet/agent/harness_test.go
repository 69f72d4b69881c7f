package agent_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/kube/apiserver"
	"github.com/atollhq/atoll/pkg/kube/controllers"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// site is a real API server on a real datastore. Upstream's server runs once in a process, so all tests share it and keep to namespaces of
// their own.
type siteAPI struct {
	config  *rest.Config
	kube    kubernetes.Interface
	dynamic dynamic.Interface
	etcd    *clientv3.Client
}

var startAPI = sync.OnceValues(func() (*siteAPI, error) {
	dir, err := os.MkdirTemp("", "atoll-agent-test-")
	if err != nil {
		return nil, err
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	port := strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	if _, err := pki.Ensure(dir, pki.Subject{NodeName: "n1", APIServer: "https://127.0.0.1:" + port}, pki.NewClock(dir, time.Time{}), log); err != nil {
		return nil, err
	}
	p := pki.PathsIn(dir)
	var g run.Group
	socket := filepath.Join(dir, "db.sock")
	store := datastore.New(datastore.Config{Name: "n1", Dir: filepath.Join(dir, "db"), Socket: socket}, log)
	data := g.Add(store)
	const issuer = "https://test"
	server := g.Add(apiserver.New(apiserver.Config{Listener: l, Args: map[string]string{
		"etcd-servers": store.Servers(), "bind-address": "127.0.0.1", "secure-port": port, "advertise-address": "192.0.2.1",
		"cert-dir": p.ServerTLS, "tls-cert-file": p.APIServer, "tls-private-key-file": p.APIServer, "client-ca-file": p.ClientCA.Cert,
		"authorization-mode": "RBAC", "api-audiences": issuer, "service-account-issuer": issuer, "service-cluster-ip-range": "10.43.0.0/16",
		"service-account-key-file": p.ServiceAccountKey, "service-account-signing-key-file": p.ServiceAccountKey, "profiling": "false",
		"shutdown-watch-termination-grace-period": "1s",
	}}, log), run.Needs(data))
	manager := controllers.Manager(map[string]string{
		"kubeconfig": p.AdminKubeconfig, "authentication-kubeconfig": p.AdminKubeconfig, "authorization-kubeconfig": p.AdminKubeconfig,
		"leader-elect": "false", "secure-port": "0", "controllers": "garbage-collector-controller,namespace-controller,resourcequota-controller,clusterrole-aggregation-controller",
	}, nil)
	g.Add(run.Func("controllers", func(ctx context.Context, ready func()) error { ready(); return manager(ctx) }), run.Needs(server))
	up := make(chan struct{})
	g.Add(run.Func("up", func(ctx context.Context, ready func()) error { ready(); close(up); <-ctx.Done(); return nil }), run.Needs(server))
	failed := make(chan error, 1)
	go func() { failed <- g.Run(context.Background()) }() // ends with the process
	select {
	case <-up:
	case err := <-failed:
		return nil, err
	case <-time.After(time.Minute):
		return nil, errors.New("the API server does not start")
	}
	s := &siteAPI{config: &rest.Config{Host: "https://127.0.0.1:" + port, QPS: -1, TLSClientConfig: rest.TLSClientConfig{CAFile: p.ServerCA.Cert, CertFile: p.Admin, KeyFile: p.Admin}}}
	if s.kube, err = kubernetes.NewForConfig(s.config); err != nil {
		return nil, err
	}
	if s.dynamic, err = dynamic.NewForConfig(s.config); err != nil {
		return nil, err
	}
	s.etcd, err = clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + socket}})
	return s, err
})

func useAPI(t *testing.T) *siteAPI {
	t.Helper()
	if testing.Short() {
		t.Skip("starts an API server")
	}
	api, err := startAPI()
	if err != nil {
		t.Fatal(err)
	}
	return api
}

// box is one server of a site.
type box struct {
	*agent.Agent
	dir   string
	leads atomic.Uint64 // term, 0: does not lead
	cut   atomic.Bool   // has no way to the hub
	wrote atomic.Value  // wroteFunc
	stop  func()
}

// wroteFunc is called after each write to the datastore, with what it was and its key. Its error takes the place of the answer.
type wroteFunc func(ctx context.Context, what, key string) error

// watchedKV is the datastore of a box, with a test in the way of its answers.
type watchedKV struct {
	agent.KV
	box *box
}

func (k watchedKV) wrote(ctx context.Context, what, key string) error {
	if f, _ := k.box.wrote.Load().(wroteFunc); f != nil {
		return f(ctx, what, key)
	}
	return nil
}

func (k watchedKV) Put(ctx context.Context, key string, value []byte, revision int64) (bool, error) {
	ok, err := k.KV.Put(ctx, key, value, revision)
	return ok, errors.Join(err, k.wrote(ctx, "put", key))
}

func (k watchedKV) Delete(ctx context.Context, key string) error {
	return errors.Join(k.KV.Delete(ctx, key), k.wrote(ctx, "delete", key))
}

// shop is a site of several servers with a hub.
type shop struct {
	t      *testing.T
	name   string
	hub    *agenttest.Hub
	roots  []byte // what the boxes are given to know the hub
	api    *siteAPI
	token  string
	prefix string
	boxes  []*box
	stager staging.Stager                   // of servers that start from now on
	uplink func() *settings.Uplink          // as well
	trade  func(context.Context) wire.Trade // as well
	clock  atomic.Int64                     // nanoseconds by which the servers' clocks are ahead

	operations operation.Site // of servers that start from now on
}

func openShop(t *testing.T, servers int) *shop {
	t.Helper()
	hub := agenttest.Start(t)
	return openShopAt(t, servers, hub, hub.Roots)
}

func openShopAt(t *testing.T, servers int, hub *agenttest.Hub, roots []byte) *shop {
	t.Helper()
	s := &shop{t: t, api: useAPI(t), hub: hub, roots: roots, name: strings.ToLower(strings.TrimPrefix(t.Name(), "Test"))}
	s.name = strings.ReplaceAll(s.name, "/", "-") // of a subtest
	s.prefix = "/atoll/fleet-" + s.name
	s.token = s.hub.Token(t, s.name)
	for i := range servers {
		b := &box{dir: t.TempDir()}
		s.boxes = append(s.boxes, b)
		if i == 0 {
			b.leads.Store(1)
		}
		s.start(b, i)
	}
	return s
}

// start runs the agent of a box until the test ends or stop is called.
func (s *shop) start(b *box, n int) {
	s.t.Helper()
	log := slog.New(slog.NewTextHandler(testLog{s.t}, &slog.HandlerOptions{Level: slog.LevelInfo})).With("box", n)
	kv := watchedKV{agent.NewKV(s.api.etcd, s.prefix), b}
	node := fmt.Sprint("n", n)
	keeper, err := enrol.NewKeeper(enrol.KeeperConfig{
		Client: enrol.Client{URL: s.hub.URL, Roots: s.roots, Proxy: direct}, Token: s.token, Node: node, File: filepath.Join(b.dir, "identity.json"),
		Shared: agent.Value{KV: kv, Key: "identity"}, Secret: []byte("of the site"), Leading: func() bool { return b.leads.Load() > 0 },
		Changed: func() { b.Retry() }, Log: log,
	})
	if err != nil {
		s.t.Fatal(err)
	}
	b.Agent, err = agent.New(agent.Config{
		Hub: s.hub.URL, Roots: s.roots, Identity: keeper, Node: node, Kube: s.api.config, KV: kv, Dir: b.dir, Versions: wire.Versions{Atoll: "test"}, Proxy: b.proxy, Reach: access.Admin, Log: log,
		Stager: s.stager, Uplink: s.uplink, Trade: s.trade, Now: func() time.Time { return time.Now().Add(time.Duration(s.clock.Load())) },
		Operations: s.operations,
		Leading:    func() (uint64, bool) { term := b.leads.Load(); return term, term > 0 },
		Pace: agent.Pace{Leading: 20 * time.Millisecond, Mirror: 50 * time.Millisecond, Health: 100 * time.Millisecond, Steady: 500 * time.Millisecond, Probe: time.Second,
			Retry: 200 * time.Millisecond, Report: 50 * time.Millisecond, Silent: time.Second},
	})
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = keeper.Run(ctx, func() {}) })
	wg.Go(func() { _ = b.Run(ctx, func() {}) })
	b.stop = sync.OnceFunc(func() { cancel(); wg.Wait() })
	s.t.Cleanup(b.stop)
}

// proxy is the way of a box to the hub.
func (b *box) proxy(*http.Request) (*url.URL, error) {
	if b.cut.Load() {
		return nil, errors.New("the cable is out")
	}
	return nil, nil
}

func direct(*http.Request) (*url.URL, error) { return nil, nil }

type testLog struct{ t *testing.T }

func (l testLog) Write(p []byte) (int, error) {
	if l.t.Context().Err() == nil {
		l.t.Log(string(p[:len(p)-1]))
	}
	return len(p), nil
}

// await waits until the hub knows that an app is in a state.
func (s *shop) await(app string, state wire.State) wire.AppStatus {
	s.t.Helper()
	var last wire.AppStatus
	s.eventually(fmt.Sprintf("%s is %s", app, state), func() bool {
		last, _ = s.hub.State(s.name, app)
		return last.State == state
	})
	return last
}

// applied waits until a release runs.
func (s *shop) applied(d wire.Desired) {
	s.t.Helper()
	for _, a := range d.Apps {
		s.eventually("applied "+a.Name, func() bool {
			st, _ := s.hub.State(s.name, a.Name)
			return st.Bundle == a.Bundle && st.State == wire.StateHealthy
		})
	}
}

func (s *shop) eventually(what string, ok func() bool) {
	s.t.Helper()
	for end := time.Now().Add(40 * time.Second); time.Now().Before(end); {
		if ok() {
			return
		}
		<-time.After(10 * time.Millisecond)
	}
	s.t.Fatalf("never: %s; the hub knows %s", what, s.hub.Describe(s.name))
}

func prefixed() []clientv3.OpOption { return []clientv3.OpOption{clientv3.WithPrefix()} }
