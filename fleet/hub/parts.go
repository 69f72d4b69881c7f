package hub

import (
	"context"
	"log/slog"
	"net/http"

	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/content"
	"github.com/atollhq/atoll/fleet/hub/internal/auth"
	"github.com/atollhq/atoll/fleet/hub/internal/download"
	"github.com/atollhq/atoll/fleet/hub/internal/gateway"
	"github.com/atollhq/atoll/fleet/hub/internal/ha"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/hub/internal/source"
	"github.com/atollhq/atoll/fleet/hub/internal/status"
	"github.com/atollhq/atoll/fleet/hub/internal/ui"
	"github.com/atollhq/atoll/fleet/reach"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/apart"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
	"github.com/atollhq/atoll/pkg/run"
)

// parts are what the hub has besides the API.
type parts struct {
	hub        *Hub
	log        *slog.Logger
	sites      *sites.Store
	objects    *objects.Client
	users      *auth.Tokens
	gate       *auth.Gate
	audit      *auth.Audit
	keys       *content.Keys
	blobs      *content.Store
	shared     *ha.Blobs // behind blobs; nil: this hub is alone
	binaries   *download.Binaries
	secretKeys *secrets.Keyring
	together   *ha.Elector // nil: this hub is alone
	forward    *ha.Forwarder
	gateway    *gateway.Gateway
	releases   *releases
	sources    *source.Sources
	counts     *status.Counter
	rollouts   *rollouts
	metrics    *collector
	screens    *ui.Backend
}

func (h *Hub) newParts(ctx context.Context) (*parts, error) {
	p := &parts{hub: h, log: h.log, sites: h.sites, users: auth.NewTokens(h.sites)}
	p.objects = objects.NewClient(func() *rest.Config { return h.api.Loopback() })
	p.gate = auth.NewGate(func() *controlplane.Access { return h.api.Access() }, h.sites.Remembered)
	var err error
	if p.audit, err = auth.OpenAudit(h.paths.auditFleet, h.apiArgs("").With(h.cfg.APIArgs)); err != nil {
		return nil, err
	}
	if p.keys, err = content.LoadKeys(h.paths.signing); err != nil {
		return nil, err
	}
	if p.blobs, err = content.Open(h.paths.blobs); err != nil {
		return nil, err
	}
	if h.several() {
		p.together = ha.NewElector(ha.Config{ID: h.id, URL: h.peerURL(), Sites: h.sites, DataDir: h.cfg.DataDir, GitDir: h.paths.git, Log: h.log})
		p.shared = ha.NewBlobs(h.sites)
		p.blobs.SetBehind(p.shared)
	}
	p.forward = &ha.Forwarder{
		Elector: p.together, User: p.gate.User,
		CAFile: h.paths.ServerCA.Cert, ServerName: h.url.Hostname(), ClientCert: h.paths.FrontProxyClient,
	}
	p.binaries = download.NewBinaries(h.cfg.Binaries)
	if p.secretKeys, err = secrets.LoadKeyring(h.paths.secretsKey); err != nil {
		return nil, err
	}
	p.counts, p.metrics, p.rollouts = status.NewCounter(h.sites, p.objects, h.log), &collector{p: p}, newRollouts(p)
	if p.sources, err = h.openSources(p); err != nil {
		return nil, err
	}
	p.releases = newReleases(p)
	p.sources.SetReleaser(p.releases)
	if p.gateway, err = h.newGateway(p); err != nil {
		return nil, err
	}
	p.screens, err = ui.New(ui.Config{
		Sites: h.sites, Objects: p.objects, Gate: p.gate, Tree: p.sources.Tree, Explain: p.explainer, Log: h.log.With("component", "dashboard"),
	})
	if err != nil {
		return nil, err
	}
	if err := p.metrics.register(); err != nil {
		return nil, err
	}
	// Whoever was connected when this process ended before is not now. A hub alone may have had another name then, on another machine.
	if _, err := p.sites.DisconnectAll(ctx, func(hub string) bool { return p.together == nil || hub == h.id }); err != nil {
		return nil, err
	}
	return p, nil
}

func (p *parts) close() {
	p.gateway.Close()
	_ = p.audit.Close()
}

// routes lists all paths that are not the API's.
func (p *parts) routes(mux *http.ServeMux) {
	p.gateway.Routes(mux)
	mux.Handle("/git/", p.forward.ToLeader(p.sources.Git()))
	mux.Handle("/v1/webhooks/", p.forward.ToLeader(p.sources.Webhooks()))
	p.renderedRoutes(mux)
	p.users.Routes(mux, p.gate, p.audit.Record, p.gateway.Reach().Recheck)
	summary := &status.Server{
		HubID: p.hub.id, Sites: p.sites, Gate: p.gate,
		Sessions: p.gateway.Channel().Connected, Newest: p.releases.newest, Rollouts: p.rollouts.of,
	}
	summary.Routes(mux, p.forward.ToLeader)
	p.rolloutRoutes(mux)
	p.binaries.Routes(mux, download.Hub{URL: p.hub.URL(), CAFile: p.hub.paths.ServerCA.Cert, Roots: p.hub.roots})
	mux.Handle(reach.Prefix, p.forward.ToSiteOwner(p.gateway.Reach(), p.gateway.Channel().Online))
	p.screens.Routes(mux, p.forward.ToLeader)
}

// addFleet adds the parts that work in the background. They need the kinds.
func (h *Hub) addFleet(kinds *run.Handle) {
	p := h.parts
	leaders := []ha.Task{
		{Name: "releases", Run: p.releases.run},
		{Name: "rollouts", Run: p.rollouts.run},
		{Name: "sources", Run: p.sources.Run},
		{Name: "cohorts", Run: p.releases.followCohorts},
		{Name: "counts", Run: p.counts.Run},
		{Name: "unused-bundles", Run: p.collect},
	}
	all := []ha.Task{
		{Name: "tell-sites", Run: p.gateway.Notify},
		{Name: "last-seen", Run: p.gateway.RecordLastSeen},
		{Name: "reach", Run: p.gateway.Reach().Run},
		{Name: "dashboard", Run: p.screens.Run},
	}
	if t := p.together; t != nil {
		all = append(all, ha.Task{Name: "leader", Run: func(ctx context.Context, ready func()) error { ready(); return t.Lead(ctx, leaders) }},
			ha.Task{Name: "peers", Run: func(ctx context.Context, ready func()) error { ready(); return t.Heartbeat(ctx) }})
	} else {
		all = append(leaders, all...)
	}
	for _, one := range all {
		h.group.Add(run.Func(one.Name, one.Run), run.Needs(kinds), run.Restartable())
	}
	// Last, so that it stops first: sites are told when to come back while everything else still answers.
	h.group.Add(run.Func("channel", func(ctx context.Context, ready func()) error {
		ready()
		<-ctx.Done()
		p.gateway.Drain(context.WithoutCancel(ctx))
		return nil
	}), run.Needs(kinds), run.StopWithin(2*gateway.DrainTimeout))
}

func (h *Hub) newGateway(p *parts) (*gateway.Gateway, error) {
	roots, err := h.roots()
	if err != nil {
		return nil, err
	}
	return gateway.New(gateway.Config{
		HubID: h.id, HubURL: h.URL(), Sites: h.sites, Blobs: p.blobs, Binary: p.binaries.ByChecksum,
		SigningKeys: p.keys, SecretKeys: p.secretKeys, SiteCADir: h.paths.siteCA, Roots: roots,
		Gate: p.gate, StillValid: p.users.StillValid, Audit: p.audit.Record, Log: h.log,
		Events: gateway.Events{
			Reported: func(site string) {
				p.counts.Touch()
				p.rollouts.touch(site)
			},
			Changed: p.counts.Touch, InputsChanged: p.releases.sitesChanged, Deleted: p.releases.recountCohorts,
		},
	})
}

func (h *Hub) openSources(p *parts) (*source.Sources, error) {
	cfg := source.Config{
		GitDir: h.paths.git, ArchiveDir: h.paths.archives, Objects: p.objects, Gate: p.gate, Audit: p.audit.Record, Log: h.log,
	}
	if p.together != nil {
		cfg.StoreRepository, cfg.SharedArchives = p.together.StoreRepository, ha.NewArchives(h.sites)
	}
	return source.Open(cfg)
}

// renderers returns the strict renderer for commits that are being pushed, and the one for commits that were accepted.
func (h *Hub) renderers(p *parts) (pushed, accepted render.Renderer) {
	archives, remotes := p.sources.Archives(), p.sources.Remotes()
	pushed = render.Renderer{Archives: archives.Fetch, Remote: remotes, Secrets: p.secretKeys.Open}
	if len(h.cfg.Render) > 0 {
		pushed.Apart = &apart.Child{Command: h.cfg.Render}
	}
	return pushed, render.Renderer{Archives: archives.FetchAtTimes, Remote: remotes.WithBackoff(), Accepted: true, Apart: pushed.Apart}
}
