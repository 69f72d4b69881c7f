package move_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/cli/mover"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/backup/sitebackups"
	"github.com/atollhq/atoll/fleet/hub/gateway"
	"github.com/atollhq/atoll/fleet/hub/regions/move"
	"github.com/atollhq/atoll/fleet/hub/route/routetest"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
)

const (
	siteName   = "store-7"
	repository = "0123456789abcdef"
	tickets    = `{"format":1,"list":[{"sealed":"AQ==","siteKey":"k","since":"2026-01-01T00:00:00Z"}]}`
)

var quiet = slog.New(slog.DiscardHandler)

// hub has the real gateway, database and backups. The API server can start only once in a process, so the hub's releases
// are set by hand and every user is an administrator.
type hub struct {
	t       *testing.T
	url     string
	roots   []byte
	dir     string
	rows    *sites.Store
	blobs   *content.Store
	gateway *gateway.Gateway
	client  *hubclient.Client
	// refuses makes requests fail for which it returns true.
	refuses atomic.Pointer[func(*http.Request) bool]

	mu     sync.Mutex
	apps   []wire.App // nil: no release
	events []string
}

func newHub(t *testing.T) *hub {
	t.Helper()
	h, mux := &hub{t: t, dir: t.TempDir()}, http.NewServeMux()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refuses := h.refuses.Load(); refuses != nil && (*refuses)(r) {
			http.Error(w, "down", http.StatusServiceUnavailable)
			return
		}
		mux.ServeHTTP(w, r)
	}))
	ca := certtest.NewCA()
	leaf := certtest.Issue(ca, "hub", x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	server.TLS = &tls.Config{Certificates: []tls.Certificate{checktest.Must(tls.X509KeyPair(leaf.CertPEM, leaf.KeyPEM))}, ClientAuth: tls.RequestClientCert}
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	h.url = "https://" + server.Listener.Addr().String()
	h.roots = ca.CertPEM
	h.rows = checktest.Must(sites.Open(t.Context(), sites.Config{Path: filepath.Join(h.dir, "sites.db"), Log: quiet}))
	h.blobs = checktest.Must(content.Open(t.TempDir()))
	keys := checktest.Must(content.LoadKeys(t.TempDir()))
	backups := sitebackups.New(sitebackups.Config{
		Dir: h.dir, QuotaBytes: 1 << 30, FreeBytes: func(string) (int64, error) { return 1 << 40, nil }, Log: quiet,
	})
	h.gateway = checktest.Must(gateway.New(gateway.Config{
		HubID: "one", HubURL: h.url, Sites: h.rows, Blobs: h.blobs, SigningKeys: keys, SiteCADir: t.TempDir(), Roots: h.roots,
		Backups: backups.ServeSite, Gate: auth.NewGate(func() *controlplane.Access { return nil }, h.rows.Remembered), Audit: h.audit, Log: quiet,
	}))
	service, store := h.gateway.Identities()
	moves := move.New(move.Config{
		URL: h.url, Roots: h.roots, Sites: h.rows, Enrol: service, Identities: store, SigningKey: keys.Current, Channel: h.gateway.Channel(),
		Backups: backups, Releases: h, ReadBundle: h.blobs.Read, Deliverable: func(context.Context, string, wire.App, *wire.Bundle) error { return nil },
		Audit: h.audit, Log: quiet,
	})
	everybody := func(*http.Request, user.Info) error { return nil }
	mux.Handle("/", routetest.Mount(h.gateway.SiteRoutes(), moves.Routes(everybody)))
	server.StartTLS()
	var running sync.WaitGroup
	running.Go(func() { _ = moves.Run(t.Context(), func() {}) })
	t.Cleanup(func() {
		running.Wait()
		server.Close()
		h.gateway.Close()
		checktest.NoError(t, h.rows.Close())
	})
	h.client = checktest.Must(hubclient.New(h.config()))
	return h
}

func (h *hub) config() *rest.Config {
	return &rest.Config{Host: h.url, TLSClientConfig: rest.TLSClientConfig{CAData: h.roots}}
}

func (h *hub) audit(event, _ string, _ ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if strings.HasPrefix(event, "site.move") && !slices.Contains(h.events, event) {
		h.events = append(h.events, event)
	}
}

func (h *hub) audited() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Join(h.events, " ")
}

func (h *hub) refuse(when func(*http.Request) bool) { h.refuses.Store(&when) }

// release takes apps as NAME=CONTENT.
func (h *hub) release(apps ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.apps = []wire.App{}
	for _, app := range apps {
		name, text, _ := strings.Cut(app, "=")
		object := map[string]any{"apiVersion": "v1", "kind": "ConfigMap", "metadata": map[string]any{"name": text}}
		data, _, err := wire.Bundle{App: name, Objects: []map[string]any{object}}.Encode()
		checktest.NoError(h.t, err)
		h.apps = append(h.apps, wire.App{Name: name, Bundle: checktest.Must(h.blobs.Put(data)), Size: int64(len(data))})
	}
}

// CommitOf and ReleaseOf give each hub its own name for the one commit that both know.
func (h *hub) CommitOf(release string) string {
	return map[string]string{h.ReleaseOf("c0ffee"): "c0ffee"}[release]
}
func (h *hub) ReleaseOf(commit string) string {
	return map[string]string{"c0ffee": "r-" + h.url[strings.LastIndex(h.url, ":")+1:]}[commit]
}

func (h *hub) WouldAssign(context.Context, *api.Site) ([]wire.App, map[wire.Digest][]byte, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.apps == nil {
		return nil, nil, sites.ErrNotFound
	}
	bundles := map[wire.Digest][]byte{}
	for _, a := range h.apps {
		bundles[a.Bundle] = checktest.Must(h.blobs.Read(a.Bundle))
	}
	return h.apps, bundles, nil
}

func (h *hub) AssignAsNew(ctx context.Context, site string) error {
	apps, _, err := h.WouldAssign(ctx, nil)
	if err == nil {
		_, err = h.rows.Assign(ctx, []sites.Assignment{{Site: site, Release: "r-1", Commit: "c0ffee", Apps: apps}})
	}
	return err
}

func (h *hub) site() *api.Site {
	row, err := h.rows.Get(h.t.Context(), siteName)
	if !errors.Is(err, sites.ErrNotFound) {
		checktest.NoError(h.t, err)
	}
	return row
}

func (h *hub) edit(change func(*api.Site)) {
	checktest.NoError(h.t, h.rows.Modify(h.t.Context(), siteName, func(s *api.Site) (bool, error) { change(s); return true, nil }))
}

func (h *hub) end() hubclient.MoveEnd { return h.client.MoveEnd("", siteName) }

func (h *hub) stored() []backup.Object {
	objects := checktest.Must(h.end().Backups().List(h.t.Context(), ""))
	slices.SortFunc(objects, func(a, b backup.Object) int { return strings.Compare(a.Name, b.Name) })
	return objects
}

// parentOf serves the regions as a parent does, and streams bodies without their lengths.
func parentOf(t *testing.T, own *hub, regions map[string]*hub) *hubclient.Client {
	proxy := func(h *hub) http.Handler {
		return &httputil.ReverseProxy{
			Transport: checktest.Must(rest.TransportFor(h.config())),
			Rewrite: func(r *httputil.ProxyRequest) {
				if r.SetURL(checktest.Must(url.Parse(h.url))); r.Out.ContentLength > 0 {
					r.Out.ContentLength = -1
				}
			},
			ModifyResponse: func(r *http.Response) error { r.ContentLength = -1; r.Header.Del("Content-Length"); return nil },
		}
	}
	mux := http.NewServeMux()
	var items []map[string]string
	for name, h := range regions {
		items = append(items, map[string]string{"name": name, "url": h.url})
		mux.Handle("/v1/regions/"+name+"/", http.StripPrefix("/v1/regions/"+name, proxy(h)))
	}
	mux.HandleFunc("GET /v1/regions", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string][]map[string]string{"items": items})
	})
	mux.Handle("/", proxy(own))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return checktest.Must(hubclient.New(&rest.Config{Host: server.URL}))
}

// datastore is the value that a site's servers share.
type datastore struct {
	mu       sync.Mutex
	value    []byte
	revision int64
	full     atomic.Bool
}

func (d *datastore) Get(context.Context) ([]byte, int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.value, d.revision, nil
}

func (d *datastore) Put(_ context.Context, value []byte, revision int64) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full.Load() || revision != d.revision {
		return false, nil
	}
	d.value, d.revision = value, revision+1
	return true, nil
}

// site has a real keeper and channel, and no cluster. Its settings always name its first hub.
type site struct {
	t      *testing.T
	first  *hub
	token  string
	shared *datastore
	file   string
	keeper *enrol.Keeper
	line   *channel.Client
	stop   func()

	desired    *wire.Desired
	bundles    map[wire.Digest][]byte
	notices    atomic.Int64
	generation atomic.Int64
}

// openSite returns a connected site with two apps and a backup, and a second hub with the same release.
func openSite(t *testing.T) (s *site, old, next *hub) {
	t.Helper()
	old, next = newHub(t), newHub(t)
	old.release("db=1", "till=1")
	next.release("db=1", "till=1")
	service, _ := old.gateway.Identities()
	_, token, err := service.CreateToken(t.Context(), enrol.TokenSpec{Site: siteName, Labels: map[string]string{"size": "large", "fleet.atoll.dev/region": "east"}})
	checktest.NoError(t, err)
	s = &site{t: t, first: old, token: token, shared: &datastore{}, file: filepath.Join(t.TempDir(), "identity.json"), bundles: map[wire.Digest][]byte{}}
	s.start()
	checktest.NoError(t, old.AssignAsNew(t.Context(), siteName))
	checktest.NoError(t, old.rows.ChangeObject(t.Context(), "backup-tickets", siteName, func([]byte) ([]byte, error) { return []byte(tickets), nil }))
	s.sync()
	s.backUp("ticket", "pack-a-1-00000001", "backup-1-20260101T000000Z")
	return s, old, next
}

func (s *site) newKeeper(file string, leads bool) *enrol.Keeper {
	return checktest.Must(enrol.NewKeeper(enrol.KeeperConfig{
		Client: enrol.Client{URL: s.first.url, Roots: s.first.roots}, Token: s.token, Node: "n1", File: file, Shared: s.shared,
		Secret: []byte("of the site"), Leading: func() bool { return leads }, Log: quiet,
	}))
}

func (s *site) start() {
	keeper := s.newKeeper(s.file, true)
	s.keeper, s.line = keeper, channel.NewClient(channel.ClientConfig{
		URL: s.first.url, Hello: s.hello, Log: quiet,
		Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { s.notices.Add(1) }),
		Identity: func() (channel.Identity, error) {
			id, _ := keeper.Identity()
			client := enrol.Client{URL: s.first.url, Roots: s.first.roots}.For(id)
			certificate, err := id.TLS()
			trust, trustErr := id.Trust(client.Roots)
			return channel.Identity{Certificate: certificate, TLS: trust, URL: client.URL}, errors.Join(err, trustErr)
		},
	})
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = keeper.Run(ctx, func() {}) })
	checktest.Eventually(s.t, "an identity", func() bool { _, ok := keeper.Identity(); return ok })
	running.Go(func() { _ = s.line.Run(ctx, func() {}) })
	s.stop = func() { cancel(); running.Wait() }
	s.t.Cleanup(s.stop)
}

func (s *site) hello() wire.Hello {
	return wire.Hello{
		Site: siteName, Node: "n1", Epoch: 1, Generation: s.generation.Load(), States: wire.StatesHash(nil),
		Versions: wire.Versions{Atoll: "test", Capability: wire.Capability},
	}
}

func (s *site) identity() enrol.Identity { id, _ := s.keeper.Identity(); return id }

func (s *site) call(method, path string, in any) ([]byte, error) {
	body := checktest.Must(json.Marshal(in))
	text, err := checktest.Body(s.line.RoundTrip(checktest.Must(http.NewRequestWithContext(s.t.Context(), method, channel.BaseURL+path, strings.NewReader(string(body))))))
	return []byte(text), err
}

// sync accepts the desired state of whichever hub the site's identity names.
func (s *site) sync() {
	s.t.Helper()
	checktest.Eventually(s.t, "the desired state", func() bool {
		var envelope wire.Envelope
		data, err := s.call(http.MethodGet, wire.PathDesired, nil)
		if err == nil && json.Unmarshal(data, &envelope) == nil {
			if d, err := wire.OpenDesired(envelope, s.identity().Keys, siteName); err == nil {
				s.desired = d
				return true
			}
		}
		s.line.Retry()
		return false
	})
	for _, a := range s.desired.Apps {
		store := checktest.Must(content.Open(s.t.TempDir()))
		client := content.Client{HTTP: &http.Client{Transport: s.line}, Base: channel.BaseURL, Store: store}
		checktest.NoError(s.t, client.Fetch(s.t.Context(), a.Bundle, a.Size))
		s.bundles[a.Bundle] = checktest.Must(store.Read(a.Bundle))
	}
	s.generation.Store(s.desired.Generation)
	checktest.Must(s.call(http.MethodPost, wire.PathHello, s.hello()))
}

func (s *site) backups() backup.HubClient {
	return backup.HubClient{Transport: s.line, URL: channel.BaseURL + wire.PathBackups + siteName + "/"}
}

func (s *site) backUp(objects ...string) {
	for _, name := range objects {
		checktest.NoError(s.t, s.backups().Put(s.t.Context(), repository+"/"+name, []byte(strings.Repeat(name, 1000))))
	}
}

// attempt is what the agent does after a notice.
func (s *site) attempt() error {
	return s.keeper.Move(s.t.Context(), func() (sitemove.Assigned, func(bool), error) {
		apps, err := sitemove.Describe(s.desired.Apps, nil, func(d wire.Digest) ([]byte, error) {
			if s.bundles[d] == nil {
				return nil, io.EOF
			}
			return s.bundles[d], nil
		})
		return sitemove.Assigned{Generation: s.desired.Generation, IssuedAt: s.desired.IssuedAt, Apps: apps}, func(bool) {}, err
	})
}

// leave follows an order, and connects to the new hub.
func (s *site) leave(to *hub) {
	s.t.Helper()
	checktest.NoError(s.t, s.attempt())
	if got := s.identity().Hub; got != to.url {
		s.t.Fatalf("the site is with %s, not with %s", got, to.url)
	}
	s.sync()
}

// command is `atoll fleet site move`. It looks for the site once, and then gives up.
func command(t *testing.T, from, to *hub) mover.Move {
	return mover.Move{Site: siteName, From: from.end(), To: to.end(), Patience: time.Nanosecond, Progress: func(line string) { t.Log(line) }}
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("got %v, want an error with %q", err, part)
		}
	}
}

func wantStop(t *testing.T, m mover.Move, parts ...string) {
	t.Helper()
	_, err := m.Run(t.Context())
	wantError(t, err, parts...)
}

// complete runs a whole move.
func (s *site) complete(m mover.Move, to *hub) mover.Result {
	s.t.Helper()
	wantStop(s.t, m, "stopped following")
	s.leave(to)
	return checktest.Must(m.Run(s.t.Context()))
}
