package hub

import (
	"context"
	"crypto/ed25519"
	"net/http"
	"time"

	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/access/sso"
	"github.com/atollhq/atoll/fleet/hub/access/trail"
	"github.com/atollhq/atoll/fleet/hub/admit"
	"github.com/atollhq/atoll/fleet/hub/alert/alerting"
	"github.com/atollhq/atoll/fleet/hub/appca"
	"github.com/atollhq/atoll/fleet/hub/backup/recovery"
	"github.com/atollhq/atoll/fleet/hub/backup/selfbackup"
	"github.com/atollhq/atoll/fleet/hub/backup/sitebackups"
	"github.com/atollhq/atoll/fleet/hub/dashboard/ui"
	"github.com/atollhq/atoll/fleet/hub/download"
	"github.com/atollhq/atoll/fleet/hub/gateway"
	"github.com/atollhq/atoll/fleet/hub/ha"
	"github.com/atollhq/atoll/fleet/hub/hostupdate"
	"github.com/atollhq/atoll/fleet/hub/hubkeys"
	"github.com/atollhq/atoll/fleet/hub/images/imageserve"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/images/siteimages"
	"github.com/atollhq/atoll/fleet/hub/memory"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/regions/move"
	"github.com/atollhq/atoll/fleet/hub/release"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/release/desired"
	"github.com/atollhq/atoll/fleet/hub/rollout/failures"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutctl"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutstore"
	"github.com/atollhq/atoll/fleet/hub/rollout/why"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/runs"
	"github.com/atollhq/atoll/fleet/hub/services"
	"github.com/atollhq/atoll/fleet/hub/sites/sitehistory"
	"github.com/atollhq/atoll/fleet/hub/source"
	"github.com/atollhq/atoll/fleet/hub/source/commitstatus"
	"github.com/atollhq/atoll/fleet/hub/status"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
)

// parts are the hub's components besides the API server. Only this package sees them all: it hands each component the
// few others that it uses. DESIGN.md has the map.
type parts struct {
	objects *objects.Client
	users   *auth.Tokens
	logins  *sso.Service // nil without single sign-on
	gate    *auth.Gate
	audit   *auth.Audit
	trail   *trail.Trail
	history *sitehistory.Service

	signingKeys *content.Keys
	secretKeys  *secrets.Keyring
	pushKeys    *secrets.Keyring // secretKeys without those that a rekey has retired
	workers     *render.Workers  // nil if commits are rendered in this process
	rekey       *hubkeys.Plan    // as at the start of this process; nil if the hub has never been rekeyed
	blobs       *content.Store
	binaries    *download.Binaries
	images      *imagestore.Store
	imageServer *imageserve.Server
	siteImages  *siteimages.Index
	siteBackups *sitebackups.Store
	selfBackup  *selfbackup.Service // nil without a schedule

	elector     *ha.Elector // nil for a single hub
	sharedBlobs *ha.Blobs   // nil for a single hub
	forward     *ha.Forwarder

	sources   *source.Sources
	desired   *desired.Writer
	rollouts  *rolloutctl.Controller
	hosts     *hostupdate.Controller
	releases  *release.Publisher
	admission *admit.Plugin
	why       *why.Service
	failures  *failures.Service
	counts    *status.Counter
	gateway   *gateway.Gateway
	appCA     *appca.Service
	services  *services.Relay
	recovery  *recovery.Service
	runs      *runs.Service
	moves     *move.Service
	alerts    *alerting.Service
	dashboard *ui.Backend

	routes *route.Table // set before the first request

	regions
}

func (h *Hub) newParts(ctx context.Context) (*parts, error) {
	p := &parts{
		objects:  objects.NewClient(func() *rest.Config { return h.api.Loopback() }),
		gate:     auth.NewGate(func() *controlplane.Access { return h.api.Access() }, h.sites.Remembered),
		binaries: download.NewBinaries(h.cfg.Binaries),
	}
	p.counts = status.NewCounter(h.sites, p.objects, h.log)
	err := h.openFiles(p)
	if err != nil {
		return nil, err
	}
	p.trail = trail.New(h.sites, h.log.With("component", "audit"))
	p.history = h.newHistory(p)
	p.audit.CopyTo(func(event, user string, facts ...any) {
		p.trail.Record(event, user, facts...)
		p.history.Audited(event, user, facts...)
	})
	p.logins = h.newSSO(p)
	p.users = auth.NewTokens(h.sites, p.logins)
	h.wireReplicas(p)
	if len(h.cfg.Render) > 0 {
		p.workers = render.NewWorkers(h.cfg.Render, h.cfg.RenderLimits)
	}
	if p.sources, err = h.openSources(p); err != nil {
		return nil, err
	}
	h.wireImages(p)
	if err := h.wireReleases(p); err != nil {
		return nil, err
	}
	p.siteBackups = h.newSiteBackups()
	if err := h.wireSelfBackup(p); err != nil {
		return nil, err
	}
	if p.gateway, err = h.newGateway(p); err != nil {
		return nil, err
	}
	p.services = h.newServices(p)
	p.recovery = h.newRecovery(p)
	p.runs = h.newRuns(p)
	if p.moves, err = h.newMoves(p); err != nil {
		return nil, err
	}
	p.alerts = h.newAlerts(p)
	if p.dashboard, err = h.newDashboard(p); err != nil {
		return nil, err
	}
	metrics := &collector{sites: h.sites, sources: p.sources, releases: p.releases, rollouts: p.rollouts, gateway: p.gateway, images: p.images}
	metrics.relayed = p.services.Open
	if err := metrics.register(); err != nil {
		return nil, err
	}
	// Whoever was connected when this process ended before is not now. A hub alone may have had another name then, on another machine.
	if _, err := h.sites.DisconnectAll(ctx, func(hub string) bool { return p.elector == nil || hub == h.id }); err != nil {
		return nil, err
	}
	return p, nil
}

// openFiles opens the audit log, the keys and the content store in the data directory.
func (h *Hub) openFiles(p *parts) (err error) {
	if p.audit, err = auth.OpenAudit(h.paths.auditFleet, h.apiArgs("").With(h.cfg.APIArgs)); err != nil {
		return err
	}
	if p.signingKeys, err = content.LoadKeys(h.paths.signing); err != nil {
		return err
	}
	if p.blobs, err = content.Open(h.paths.blobs); err != nil {
		return err
	}
	if p.pushKeys, err = secrets.LoadKeyring(h.paths.secretsKey); err != nil {
		return err
	}
	if p.rekey, err = hubkeys.Load(h.cfg.DataDir); err != nil {
		return err
	}
	p.secretKeys, err = p.rekey.WithRetired(p.pushKeys)
	return err
}

func (h *Hub) wireReplicas(p *parts) {
	if h.several() {
		p.elector = ha.NewElector(ha.Config{
			ID: h.id, URL: h.peerURL(), Sites: h.sites, Lease: h.db.lease, DataDir: h.cfg.DataDir, GitDir: h.paths.git, Log: h.log,
			RekeyStep: p.rekey.Step(),
		})
		p.sharedBlobs = ha.NewBlobs(h.sites)
		p.blobs.SetBehind(p.sharedBlobs)
	}
	p.forward = &ha.Forwarder{
		Elector: p.elector, User: p.gate.User,
		CAFile: p.rekey.ReplicaCAFile(h.cfg.DataDir), ServerName: h.url.Hostname(), ClientCert: h.paths.FrontProxyClient,
	}
}

// wireReleases builds the path from a commit to the sites' desired state.
func (h *Hub) wireReleases(p *parts) error {
	cfg := h.releaseConfig(p, p.sources)
	if err := h.wireRegions(p, &cfg); err != nil {
		return err
	}
	p.desired = cfg.Desired
	p.siteImages = siteimages.New(siteimages.Config{Sites: h.sites, Bundle: p.blobs.Read, Regions: p.parent.AskRegions})
	p.rollouts = rolloutctl.New(rolloutctl.Config{
		Objects: p.objects, Sites: h.sites, Store: cfg.Rollouts, Catalog: cfg.Catalog, Desired: cfg.Desired, Images: cfg.Pins,
		Unassigned: func(sites ...string) { p.releases.SitesChanged(sites...) }, Regions: p.parent, Audit: p.audit.Record, Log: h.log,
		SiteImages: p.siteImages,
	})
	cfg.Controller = p.rollouts
	p.releases = release.NewPublisher(cfg)
	p.sources.SetReleaser(p.releases)
	p.admission = &admit.Plugin{
		Sites: h.sites, Catalog: cfg.Catalog, Rollouts: cfg.Rollouts, Gate: p.gate, Audit: p.audit.Record, Steered: p.rollouts.Wake,
		Regions: p.parent.Admit, Full: h.datastoreFull, RoomForOrder: h.roomForOrder,
	}
	p.hosts = &hostupdate.Controller{Objects: p.objects, Sites: h.sites, Catalog: cfg.Catalog, Log: h.log}
	p.why = &why.Service{Sites: h.sites, Objects: p.objects, Catalog: cfg.Catalog, Ledger: p.rollouts.Ledger}
	p.failures = &failures.Service{
		Sites: h.sites, Store: cfg.Rollouts, Catalog: cfg.Catalog, Images: p.siteImages, Ledger: p.rollouts.Ledger,
		Regions: p.parent.AskRegions, Gate: p.gate,
	}
	return nil
}

// releaseConfig builds what a publisher needs, except its Controller.
func (h *Hub) releaseConfig(p *parts, repositories release.Repositories) release.Config {
	archives, remotes := p.sources.Archives(), p.sources.Remotes()
	strict := render.Renderer{Archives: archives.Fetch, Remote: remotes, Secrets: p.pushKeys.Open, Workers: p.workers}
	accepted := render.Renderer{Archives: archives.FetchAtTimes, Remote: remotes.WithBackoff(), Accepted: true, Workers: p.workers}
	images := &pins.Service{Store: p.images, Sites: h.sites, Bundle: p.blobs.Read, Policy: release.SignaturePolicy(p.objects)}
	releases := catalog.New(catalog.Config{
		Objects: p.objects, Sites: h.sites, Blobs: p.blobs, Tree: repositories.Tree, Renderer: accepted, Log: h.log,
		Images: images.Of,
	})
	fetched := source.Fetched{Dir: h.paths.archives}
	if p.elector != nil {
		fetched.Shared = ha.NewArchives(h.sites)
	}
	versions := func(ctx context.Context) (map[string]string, error) {
		return objects.Versions(ctx, h.paths.socket, objects.Rollouts)
	}
	return release.Config{
		Objects: p.objects, Sites: h.sites, Blobs: p.blobs, Repositories: repositories, Catalog: releases,
		Desired:  desired.NewWriter(h.sites, releases, h.log),
		Rollouts: &rolloutstore.Store{Objects: p.objects, Sites: h.sites, ReleaseExists: releases.Has, Versions: versions},
		Strict:   strict, Accepted: accepted, Keys: p.pushKeys, CheckBinaries: p.binaries.Check, Leads: p.elector.Leads,
		Pins: images, Fetched: fetched, Room: h.roomForRelease, Audit: p.audit.Record, Log: h.log,
	}
}

func (h *Hub) openSources(p *parts) (*source.Sources, error) {
	cfg := source.Config{
		GitDir: h.paths.git, ArchiveDir: h.paths.archives, Objects: p.objects, Gate: p.gate, Audit: p.audit.Record, Log: h.log,
		Parent: h.cfg.Parent.URL, Charts: source.Charts(p.ownRegistry), Unpack: p.workers.Unpack,
	}
	if p.elector != nil {
		cfg.StoreRepository, cfg.SharedArchives = p.elector.StoreRepository, ha.NewArchives(h.sites)
	}
	return source.Open(cfg)
}

func (h *Hub) newGateway(p *parts) (*gateway.Gateway, error) {
	roots, err := h.roots()
	if err != nil {
		return nil, err
	}
	relay, err := h.newRelay(h.cfg.Telemetry)
	if err != nil {
		return nil, err
	}
	change, err := p.rekey.KeyChange(h.cfg.URLRoots)
	if err != nil {
		return nil, err
	}
	diskKeys, err := p.rekey.DiskKeys()
	if err != nil {
		return nil, err
	}
	p.appCA, err = appca.New(appca.Config{
		Sites: h.sites, SigningKeys: append([]ed25519.PrivateKey{p.signingKeys.Current()}, diskKeys...),
		Audit: p.audit.Record, Now: time.Now,
	})
	if err != nil {
		return nil, err
	}
	return gateway.New(gateway.Config{
		Telemetry: relay.ServeSite, Replica: p.forward.Replica, Attribute: p.history.Attribute,
		Streams: func(w http.ResponseWriter, r *http.Request, site string) { p.services.ServeSite(w, r, site) },

		Intermediate: p.appCA.ServeSite,

		HubID: h.id, HubURL: h.URL(), Sites: h.sites, Blobs: p.blobs, Binary: p.binaries.ByChecksum, Images: p.imageServer.Serve,
		Backups: p.siteBackups.ServeSite, Recovery: func(w http.ResponseWriter, r *http.Request, site string) { p.recovery.ServeSite(w, r, site) },
		SigningKeys: p.signingKeys, SecretKeys: p.secretKeys, RegionKeys: p.parent.Recipients, SiteCADir: h.paths.siteCA, Roots: roots,
		KeyChange: change, DiskKeys: diskKeys, Gate: p.gate, StillValid: p.users.StillValid, Audit: p.audit.Record, Log: h.log,
		Team: func(ctx context.Context, name string) (*api.Team, error) {
			return kinds.Get[api.Team](ctx, p.objects, name)
		},
		Events: gateway.Events{
			Reported: func(site string) {
				p.counts.Touch()
				p.rollouts.Touch(site)
			},
			Changed: p.counts.Touch, InputsChanged: p.releases.SitesChanged, Deleted: p.releases.RecountCohorts,
		},
	})
}

func (p *parts) close() {
	p.gateway.Close()
	p.workers.Close()
	p.images.Close()
	_ = p.audit.Close()
}

// addFleet adds the parts that work in the background. They need the kinds.
// The result lists the parts that answer requests from a cache, and would answer wrongly until the cache is filled.
func (h *Hub) addFleet(kinds *run.Handle) (caches []*run.Handle) {
	p := h.parts
	// First, so that it stops last and stores what the others record while they stop.
	h.group.Add(run.Func("audit-trail", p.trail.Run), run.Needs(kinds), run.Restartable())
	h.group.Add(run.Func("history", p.history.Run), run.Needs(kinds), run.Restartable())
	statuses := &commitstatus.Reporter{Objects: p.objects, Rollouts: p.dashboard.Rollouts, HubURL: h.URL(), Log: h.log}
	leaders := []ha.Task{
		{Name: "releases", Run: func(ctx context.Context, ready func()) error {
			if p.sharedBlobs != nil {
				p.sharedBlobs.ClearCache()
			}
			return p.releases.Run(ctx, ready)
		}},
		{Name: "rollouts", Run: p.rollouts.Run},
		{Name: "host-updates", Run: p.hosts.Run},
		{Name: "runs", Run: p.runs.Run},
		{Name: "sources", Run: p.sources.Run},
		{Name: "commit-statuses", Run: statuses.Run},
		{Name: "cohorts", Run: p.releases.RunCohorts},
		{Name: "counts", Run: p.counts.Run},
		{Name: "alerts", Run: p.alerts.Lead},
		{Name: "old-history", Run: p.history.Trim},
		{Name: "unused-bundles", Run: p.releases.RunGC},
		{Name: "unused-images", Run: p.images.RunCollector},
	}
	if p.selfBackup != nil {
		leaders = append(leaders, ha.Task{Name: "hub-backup", Run: p.selfBackup.Run})
	}
	leaders = append(leaders, p.regionTasks()...)
	all := []ha.Task{
		{Name: "tell-sites", Run: p.gateway.Notify},
		{Name: "memory", Run: func(ctx context.Context, ready func()) error {
			ready()
			memory.Govern(ctx, func() memory.Fleet {
				return memory.Fleet{Sites: h.sites.CountRemembered(), Mirrors: p.parent.Mirrored(), Connections: p.gateway.Channel().Connected()}
			})
			return nil
		}},
		{Name: "last-seen", Run: p.gateway.RecordLastSeen},
		{Name: "reach", Run: p.gateway.Reach().Run},
		{Name: "sessions", Run: p.gateway.RunSessions},
		{Name: "services", Run: p.services.Run},
		{Name: "dashboard", Run: p.dashboard.Run},
		{Name: "receivers", Run: p.alerts.Run},
		{Name: "image-uploads", Run: p.images.RunCleaner},
		{Name: "image-deltas", Run: p.imageServer.Run},
		{Name: "recovery", Run: p.recovery.Run},
		{Name: "moves", Run: p.moves.Run},
	}
	if p.logins != nil {
		all = append(all, ha.Task{Name: "sso", Run: p.logins.Run})
	}
	if t := p.elector; t != nil {
		all = append(all, ha.Task{Name: "leader", Run: func(ctx context.Context, ready func()) error { ready(); return t.Lead(ctx, leaders) }},
			ha.Task{Name: "peers", Run: func(ctx context.Context, ready func()) error { ready(); return t.Heartbeat(ctx) }})
	} else {
		all = append(leaders, all...)
	}
	added := map[string]*run.Handle{}
	for _, one := range all {
		added[one.Name] = h.group.Add(run.Func(one.Name, one.Run), run.Needs(kinds), run.Restartable())
	}
	// Last, so that it stops first: sites are told when to come back while everything else still answers.
	h.group.Add(run.Func("channel", func(ctx context.Context, ready func()) error {
		ready()
		<-ctx.Done()
		h.sites.NoteStopping()
		p.gateway.Drain(context.WithoutCancel(ctx))
		return nil
	}), run.Needs(kinds), run.StopWithin(2*gateway.DrainTimeout))
	return []*run.Handle{added["dashboard"], added["receivers"]}
}

// CollectBundles removes bundles that nobody needs as of that time, and returns how many. A running hub does it by itself.
func (h *Hub) CollectBundles(ctx context.Context, now time.Time) (removed int, err error) {
	return h.parts.releases.CollectBundles(ctx, now)
}
