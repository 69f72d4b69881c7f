package hub

import (
	"net/http"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/download"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/status"
	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/fleet/link/reach"
)

// routeGroups lists all paths that are not the API server's, in the order of the HTTP reference.
func (h *Hub) routeGroups(ready http.HandlerFunc) []route.Group {
	p := h.parts
	summary := &status.Server{
		HubID: h.id, Sites: h.sites, Gate: p.gate, Backup: p.selfBackup.Status, Parent: p.region.Status, Images: p.siteImages,
		Sessions: p.gateway.Channel().Connected, Newest: p.releases.Newest, Rollouts: p.rollouts.Progress, Regions: p.parent,
		Apps: p.dashboard.Apps, Objects: p.objects, Room: h.roomForRelease, Unreleased: p.releases.Unreleased,
	}
	siteAPIs := p.siteAPIs()
	group := func(title string, rows ...[]route.Route) route.Group {
		return route.Group{Title: title, Routes: slices.Concat(rows...)}
	}
	return []route.Group{
		group("Status", summary.Routes(), p.why.Routes(p.gate), h.siteMetricsRoutes()),
		group("History", p.history.Routes()),
		group("Alerts", p.alerts.Routes(p.gate, p.audit.Record)),
		group("Releases and rollouts",
			p.sources.Routes(), p.releases.Routes(p.gate, p.sources.Anonymous), p.failures.Routes(p.parent.Front(siteAPIs))),
		group("Images", h.registryRoutes(), p.siteImages.Routes(p.gate)),
		group("Runs and host updates", h.runRoutes()),
		group("Enrolment", p.gateway.EnrolmentRoutes()),
		group("Users",
			auth.Roles{Gate: p.gate, Objects: p.objects, Audit: p.audit.Record}.Routes(),
			p.users.Routes(auth.Address{URL: h.URL(), CAPin: p.gateway.TokenPin}, p.audit.Record, p.gateway.Reach().Recheck), p.logins.Routes()),
		group("Access to sites", p.proxyRoutes(siteAPIs), p.gateway.SessionRoutes()),
		group("Keys", p.gateway.KeyRoutes(), h.rekeyRoutes(), p.appCA.Routes(p.gate)),
		group("Backups and recovery", p.siteBackupRoutes(), p.recovery.Routes(p.gate)),
		group("Regions and moves", p.parent.Routes(), p.moves.Routes(p.mayMove)),
		group("Downloads", p.binaries.Routes(download.Hub{URL: h.URL(), CAFile: h.paths.ServerCA.Cert, Roots: h.roots})),
		group("Dashboard and probes", p.dashboard.Routes(), h.probeRoutes(ready)),
		group("Routes for sites", p.gateway.SiteRoutes()),
	}
}

func (p *parts) mount(groups ...route.Group) *route.Table {
	return route.Mount(route.Config{Gate: p.gate.Admit, ToLeader: p.forward.ToLeader}, groups...)
}

// siteAPIs serves kubectl for this hub's sites, whichever replica holds the channel.
func (p *parts) siteAPIs() http.Handler {
	return p.forward.ToSiteOwner(p.gateway.Reach(), p.gateway.Channel().Online)
}

// proxyRoutes lead into a site. Their handlers find the replica that holds the site's channel.
func (p *parts) proxyRoutes(siteAPIs http.Handler) []route.Route {
	return []route.Route{{
		Pattern: reach.Prefix, Summary: "Call a site's Kubernetes API below `SITE/k8s`",
		Caller: route.Delegated("a role at the site, or in a team there"), Scope: route.PerSite, Session: true,
		Region:  route.Reach,
		Handler: route.Raw(siteAPIs.ServeHTTP),
	}, {
		Pattern: "GET " + flow.Prefix, Summary: "Connect to a Service that a site exports",
		Caller: route.Delegated("the role operator at the site, if the export admits users"), Scope: route.PerSite,
		Region:  route.AtRegion,
		Handler: route.Raw(p.services.ServeHTTP),
	}}
}

func (h *Hub) probeRoutes(ready http.HandlerFunc) []route.Route {
	return []route.Route{{
		Pattern: "GET /readyz", Summary: "Answer 503 unless this replica is ready",
		Caller: route.Anyone(), Handler: route.Raw(ready),
	}, {
		Pattern: "GET /drainz", Summary: "Answer 404 unless this replica is ready",
		Caller: route.Anyone(), Handler: route.Raw(h.serveDrain),
	}}
}
