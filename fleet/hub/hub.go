// Package hub joins the parts of the fleet service in one process with one data folder and one port.
//
// On the port, which speaks TLS 1.3 alone, are the Kubernetes-style API (kubectl, RBAC, watch), Git (/git/NAME), images (/v2/), what sites need
// (/v1/enrol, /v1/renew, /v1/channel, /install.sh, /bin/), and /readyz and /metrics. All of them know a caller by the same credentials
// and ask the same RBAC what he may do.
//
// In the data folder: server/ (authorities, certificates, keys of the API), datastore/ (its objects), sites.db (package sites), blobs/
// (package content), git/ (repositories), images/ (package imagestore), site-ca.* and signing/ (authority of the sites' certificates, keys that sign what they are
// to run), audit.log, and admin.kubeconfig for whoever runs the hub. The folder is the hub: a backup of it is a hub.
//
// DESIGN.md maps the packages under internal/.
//
// Failure: the process ends when a part fails that cannot be started again, and the init system starts it anew. A push that was
// answered with success is on disk; everything after it (telling sites, counting) is worked out again from what is there at a start.
package hub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/access/teamapi"
	"github.com/atollhq/atoll/fleet/hub/dashboard/ui"
	"github.com/atollhq/atoll/fleet/hub/ha"
	"github.com/atollhq/atoll/fleet/hub/release"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/sites/nodeapi"
	"github.com/atollhq/atoll/fleet/hub/sites/siteapi"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/lean"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// Config is what a person decides about a hub.
type Config struct {
	DataDir string
	Listen  string // address of the port, such as ":443"
	// URL is how sites and people reach the hub: https://hub.example. Empty: by the name of this machine.
	URL string
	// Names are further names and addresses for the certificate.
	Names []string
	// URLRoots are authorities of the certificate that sites see at URL where it is not the hub's own, in PEM.
	URLRoots []byte
	// Postgres, when set, holds objects and sites instead of files, for several processes.
	Postgres string
	// Secret is what several hubs on one Postgres have in common; empty: this is the only one.
	Secret string
	// PeerURL is where those hubs reach this one; empty: by the first address of this machine.
	PeerURL string
	// Binaries is a folder with atoll-linux-ARCH for /bin/; empty: the running program for its own architecture alone.
	Binaries string
	// ImageBucket is https://ENDPOINT/BUCKET/PREFIX of S3 storage for images, which replicas need. Empty: the data
	// directory. ImageBucketCredentials is a file in the format of ~/.aws/credentials; empty: the AWS_ variables.
	ImageBucket, ImageBucketRegion, ImageBucketCredentials string
	// BackupDir holds the directory backups, with the sites' volume backups. Empty: ImageBucket, or else the data directory.
	BackupDir string
	// BackupQuotaBytes limits the backups of each site. 0: 50 GiB.
	BackupQuotaBytes int64
	// BackupSchedule turns on scheduled backups of the hub itself; nil leaves them off.
	BackupSchedule *BackupSchedule
	// KeepReleases turns retention on: releases before the newest so many are deleted unless they are in use. 0 keeps all.
	KeepReleases int
	// Parent makes the hub a region of another hub.
	Parent Parent
	// SSO turns single sign-on on; nil leaves it off.
	SSO *SSO
	// Telemetry names the receivers of the sites' metrics and logs.
	Telemetry Telemetry
	// APIArgs are flags for the API server, name=value, such as those for OIDC.
	APIArgs []string
	// Render is the command of a process that calls render.Serve: what is pushed is rendered there, with a limit of memory and time. Empty: in this one.
	Render []string
	// RenderLimits apply to the processes that Render starts.
	RenderLimits render.Limits
	Built        time.Time // the earliest time that it can be
	// Listener, when set, is used instead of Listen.
	Listener net.Listener
	Settled  func() // called once the start is over; may be nil
	Log      *slog.Logger
}

// Hub is one process of the fleet service.
type Hub struct {
	cfg   Config
	log   *slog.Logger
	paths paths
	url   *url.URL
	id    string // of this process among those on the same Postgres
	// addresses of this machine at the start. Interfaces come and go, and each change would be another certificate.
	addresses  []netip.Addr
	listenPort uint16

	imageBackend objects.Store // nil: the data directory

	group *run.Group
	api   *controlplane.Server
	store *datastore.Store
	sites *sites.Store
	parts *parts
	db    database

	mu    sync.Mutex
	ready bool
}

// New checks the settings; it opens nothing.
func New(cfg Config) (*Hub, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.DataDir == "" {
		return nil, remedy.Wrap(errors.New("the hub has no data folder"), "name one: --data-dir /var/lib/atoll-hub")
	}
	var err error
	if cfg.DataDir, err = filepath.Abs(cfg.DataDir); err != nil { // SQLite's file: URIs take no relative path
		return nil, fmt.Errorf("find the data directory: %w", err)
	}
	h := &Hub{cfg: cfg, log: cfg.Log, paths: newPaths(cfg.DataDir), group: &run.Group{Log: cfg.Log}}
	name, err := os.Hostname()
	if err != nil {
		name = "hub"
	}
	h.id = name
	if h.several() {
		h.id = ha.ReplicaID(name, cfg.DataDir)
	}
	if cfg.URL != "" {
		u, err := url.Parse(cfg.URL)
		if err != nil || u.Scheme != "https" || u.Host == "" || (u.Path != "" && u.Path != "/") {
			return nil, remedy.Wrap(fmt.Errorf("%q is no address of a hub", cfg.URL), "write it like https://hub.example or https://hub.example:8443")
		}
		u.Path = ""
		h.url = u
	}
	if cfg.SSO != nil {
		if err := cfg.SSO.Validate(); err != nil {
			return nil, err
		}
		if cfg.URL == "" && h.several() { // each replica would have a redirect URI of its own
			return nil, remedy.Wrap(errors.New("single sign-on on replicas needs --url"), "give all replicas the URL of their load balancer")
		}
	}
	if h.imageBackend, err = imageBackend(cfg); err != nil {
		return nil, err
	}
	if _, err := cfg.Parent.settings(); err != nil {
		return nil, err
	}
	if cfg.KeepReleases != 0 && cfg.KeepReleases < release.MinRetention {
		return nil, remedy.Wrap(fmt.Errorf("--keep-releases %d is less than %d", cfg.KeepReleases, release.MinRetention),
			"keep at least %d releases, or use 0 to keep all", release.MinRetention)
	}
	if err := checkBackupDir(cfg.BackupDir); err != nil {
		return nil, err
	}
	if cfg.BackupSchedule != nil {
		if err := cfg.BackupSchedule.Validate(cfg.DataDir); err != nil {
			return nil, err
		}
	}
	return h, nil
}

// URL is how sites and people reach the hub; it is known once the hub runs.
func (h *Hub) URL() string { return h.url.String() }

// Ready tells whether everything answers.
func (h *Hub) Ready() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ready
}

// Run runs the hub until ctx ends, or a part fails that cannot be started again.
func (h *Hub) Run(ctx context.Context) error {
	began := time.Now()
	lean.Start(lean.Room)
	unlock, err := h.prepareFolder()
	if err != nil {
		return err
	}
	defer unlock()
	h.reportUnwritable()
	listener, err := h.listen(ctx)
	if err != nil {
		return err
	}
	defer listener.Close()
	if err := h.findURL(listener.Addr()); err != nil {
		return err
	}
	door, err := newDoor(ctx, listener)
	if err != nil {
		return err
	}
	defer door.wg.Wait()
	defer door.Close()
	h.addresses = localAddresses()
	clock := pki.NewClock(h.cfg.DataDir, h.cfg.Built)
	if h.db, err = h.openDatabase(ctx); err != nil {
		return err
	}
	defer h.db.close()
	if h.sites, err = sites.Open(ctx, sites.Config{Path: h.paths.sites, Postgres: h.db.url, Log: h.log.With("component", "sites")}); err != nil {
		return err
	}
	defer h.sites.Close()
	prepare := h.prepare
	if h.several() { // the first one makes the keys, the others take them over
		prepare = func(ctx context.Context, clock *pki.Clock) error {
			return h.sites.WithLock(ctx, sites.LockStart, func(ctx context.Context) error {
				if err := h.sharedKeys().Fetch(ctx); err != nil {
					return err
				}
				if err := h.prepare(ctx, clock); err != nil {
					return err
				}
				return h.sharedKeys().Share(ctx)
			})
		}
	}
	if err := prepare(ctx, clock); err != nil {
		return err
	}
	defer h.parts.close()
	if err := h.addComponents(door, clock, began); err != nil {
		return err
	}
	return h.group.Run(ctx)
}

// prepare makes what the data folder lacks, and the parts that stand on it.
func (h *Hub) prepare(ctx context.Context, clock *pki.Clock) (err error) {
	if err := h.applyRekey(); err != nil {
		return err
	}
	if _, err := pki.Ensure(h.cfg.DataDir, h.subject(), clock, h.log); err != nil {
		return err
	}
	if err := h.writeKubeconfig(); err != nil {
		return err
	}
	if err := writeAuditPolicy(h.paths.auditPolicy); err != nil {
		return err
	}
	if h.parts, err = h.newParts(ctx); err != nil {
		return err
	}
	h.parts.releases.SetRetention(h.cfg.KeepReleases)
	h.parts.dashboard.ConnectBoard()
	return nil
}

// addComponents lists what runs, in the order in which it starts.
func (h *Hub) addComponents(door *door, clock *pki.Clock, began time.Time) error {
	h.group.Add(lean.New(h.log))
	h.group.Add(pki.NewRenewer(h.cfg.DataDir, h.subject, func(pki.Set) {
		if err := h.writeKubeconfig(); err != nil {
			h.log.Warn("the administrator's kubeconfig keeps its old certificate", "err", err)
		}
	}, clock, h.log), run.Restartable())
	h.store = datastore.New(datastore.Config{
		Name: "hub", Dir: h.paths.datastore, Socket: h.paths.socket, Endpoint: h.db.url, RestoreCommand: "atoll hub restore",
		MinFreeBytes: datastoreNeedsBytes,
	}, h.log.With("component", "datastore"))
	data := h.group.Add(h.store)
	scheme, info, err := siteapi.CheckedGroup(h.sites, h.parts.gate.Rules(), h.parts.admission.CheckSite)
	if err != nil {
		return err
	}
	pictures, err := h.pictures(info)
	if err != nil {
		return err
	}
	cfg := controlplane.Config{
		Args:     h.apiArgs(h.store.Servers()).With(h.cfg.APIArgs),
		Listener: door,
		Groups:   []controlplane.Group{{Scheme: scheme, Info: info, Definitions: siteapi.GetOpenAPIDefinitions}, pictures.metrics},
		Core:     pictures.core,
		Front:    h.front,
		Tokens:   h.parts.users,
		Archival: archival,

		Authorizer: access.Authorizer{Rules: h.parts.gate.Rules(), Source: DefaultSource},
		Admission:  h.parts.admission,
	}
	if h.cfg.Postgres != "" {
		cfg.Identity = h.id
	}
	h.api = controlplane.New(cfg, h.log)
	api := h.group.Add(h.api, run.Needs(data), run.StopWithin(15*time.Second))
	kinds := h.group.Add(run.Func("kinds", h.installKinds), run.Needs(api), run.Restartable())
	grants := h.group.Add(run.Func("grants", func(ctx context.Context, ready func()) error {
		return h.parts.gate.Rules().Follow(ctx, h.api.Loopback(), h.log, ready)
	}), run.Needs(kinds), run.Restartable())
	caches := h.addFleet(kinds)
	h.group.Add(run.Func("ready", func(ctx context.Context, ready func()) error {
		h.setReady(true)
		door.open()
		defer h.setReady(false)
		h.log.Info("hub ready", "url", h.URL(), "took", time.Since(began).Round(time.Millisecond), "kubeconfig", h.paths.adminKubeconfig)
		if h.cfg.Settled != nil {
			h.cfg.Settled()
		}
		ready()
		<-ctx.Done()
		return nil
	}), run.Needs(kinds, grants), run.Needs(caches...))
	return nil
}

func (h *Hub) setReady(now bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ready = now
}

// prepareFolder makes the data folder and takes it for this process alone.
func (h *Hub) prepareFolder() (unlock func(), err error) {
	for _, dir := range []string{h.cfg.DataDir, h.paths.datastore, h.paths.blobs, h.paths.git, h.paths.signing, h.paths.images} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, remedy.Wrap(fmt.Errorf("make the data folder: %w", err), "%s, or choose another with --data-dir", writeRemedy(h.cfg.DataDir, err))
		}
	}
	lock, err := os.OpenFile(filepath.Join(h.cfg.DataDir, ".lock"), os.O_CREATE|os.O_RDWR|syscall.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("take the data folder: %w", err), "%s, or choose another with --data-dir", writeRemedy(h.cfg.DataDir, err))
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = lock.Close()
		return nil, remedy.Wrap(fmt.Errorf("take the data folder %s: %w", h.cfg.DataDir, err), "another hub, a backup or a restore is using it: wait for it, or choose another folder with --data-dir")
	}
	if err := emptyTemporary(h.paths.temporary); err != nil {
		_ = lock.Close()
		return nil, err
	}
	return func() { _ = lock.Close() }, nil
}

// emptyTemporary makes the folder for temporary files where it is one of the hub's own, as in its image, whose root cannot be written. What a hub
// that was killed has left there goes.
func emptyTemporary(own string) error {
	if filepath.Clean(os.TempDir()) != filepath.Clean(own) {
		return nil
	}
	if err := os.RemoveAll(own); err != nil {
		return fmt.Errorf("empty the folder for temporary files: %w", err)
	}
	return os.MkdirAll(own, 0o700)
}

func (h *Hub) listen(ctx context.Context) (net.Listener, error) {
	if h.cfg.Listener != nil {
		return h.cfg.Listener, nil
	}
	l, err := (&net.ListenConfig{KeepAlive: 30 * time.Second}).Listen(ctx, "tcp", h.cfg.Listen)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("listen on %s: %w", h.cfg.Listen, err), "stop the program that holds the port (`ss -ltnp` names it), or choose another with --listen :8443")
	}
	return l, nil
}

// findURL settles how the hub is reached when nobody said so.
func (h *Hub) findURL(addr net.Addr) error {
	bound, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return fmt.Errorf("address of the listener: %w", err)
	}
	h.listenPort = bound.Port()
	if h.url != nil {
		return nil
	}
	host := h.id
	if !bound.Addr().IsUnspecified() {
		host = bound.Addr().Unmap().String()
	}
	// JoinHostPort also puts an IPv6 address in brackets.
	h.url = &url.URL{Scheme: "https", Host: strings.TrimSuffix(net.JoinHostPort(host, strconv.Itoa(int(bound.Port()))), ":443")}
	return nil
}

// port is that of the hub's address.
func (h *Hub) port() string {
	if p := h.url.Port(); p != "" {
		return p
	}
	return "443"
}

// front sends requests that are not the API's where they belong.
func (h *Hub) front(api http.Handler) http.Handler {
	api = nodeapi.Front(siteapi.WholeTables(api, h.sites.CountRemembered))
	api = teamapi.Front{Gate: h.parts.gate, Objects: h.parts.objects, Next: api}
	api = auth.AuditWrites(api, h.parts.gate, h.parts.audit.Record)
	api = h.parts.admission.Wrap(api, h.parts.forward.ToLeader)
	groups := h.routeGroups(func(w http.ResponseWriter, r *http.Request) {
		err := h.unready(r.Context())
		if err == nil && h.Ready() { // not while the API server awaits its own start
			err = h.parts.forward.Ready(r)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		api.ServeHTTP(w, r)
	})
	h.parts.routes = h.parts.mount(groups...)
	guarded := h.parts.users.Guard(h.parts.parent.Front(h.parts.routes.Before(api)))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" && ui.IsBrowser(r) {
			http.Redirect(w, r, "/ui/", http.StatusFound)
			return
		}
		if h.parts.routes.TakesSession(r) {
			r = h.parts.dashboard.WithSessionToken(w, r)
		}
		guarded.ServeHTTP(w, r)
	})
}

// unready tells why the hub cannot do its work, or nothing.
func (h *Hub) unready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := h.sites.Healthy(ctx); err != nil {
		return fmt.Errorf("the database of sites: %w", err)
	}
	// The API itself is asked while it starts, by this process.
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.ready && h.api.Started() {
		return errors.New("starting")
	}
	return nil
}
