package hub

import (
	"context"
	"net"
	"net/http"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/ha"
	"github.com/atollhq/atoll/fleet/hub/images/registry"
	"github.com/atollhq/atoll/fleet/hub/regions/parent"
	"github.com/atollhq/atoll/fleet/hub/regions/region"
	"github.com/atollhq/atoll/fleet/hub/release"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/pkg/version"
)

// Parent names the hub of which this one is a region. The zero value means none.
type Parent struct {
	URL string
	// Token is what `atoll fleet hub add` has printed.
	Token string
	// Role is the highest that the parent's users get here: admin (the default), operator, viewer or none.
	Role string
}

func (p Parent) settings() (*region.Settings, error) {
	return region.ParseSettings(p.URL, p.Token, p.Role)
}

// regions are the hub's two possible parts in a fleet of several hubs.
type regions struct {
	parent *parent.Parent // idle without regions
	region *region.Region // nil without a parent
}

// wireRegions builds both parts, and ties the publisher's configuration to them. The parts that they call exist by the
// time they run.
func (h *Hub) wireRegions(p *parts, releases *release.Config) error {
	id, err := h.fleetID(p)
	if err != nil {
		return err
	}
	roots, err := h.roots()
	if err != nil {
		return err
	}
	hosts := []string{h.url.Host}
	for _, name := range h.cfg.Names {
		hosts = append(hosts, net.JoinHostPort(name, h.port()))
	}
	rollouts := func() ([]*api.Rollout, bool) { return p.dashboard.Rollouts() }
	p.parent = parent.New(parent.Config{
		HubID: id, URL: h.URL(), Hosts: hosts, Roots: roots, HubKeys: p.rekey.Mark(), OwnParent: h.cfg.Parent.URL,
		Sites: h.sites, Catalog: releases.Catalog, Rollouts: rollouts, Hold: releases.Rollouts.Hold, Images: releases.Pins.Images,
		Serve:  func(name string) http.Handler { return h.serveRegion(p, name) },
		Routes: func() *route.Table { return p.routes },
		Changed: func() {
			p.rollouts.Wake()
			p.counts.Touch()
		},
		Gate: p.gate, StillValid: p.users.StillValid, ToLeader: p.forward.ToLeader, Audit: p.audit.Record, Log: h.log.With("component", "regions"),
	})
	p.counts.Regions, releases.Regions.Names, releases.Regions.Plans = p.parent, p.parent.Names, p.parent.Plans

	settings, err := h.cfg.Parent.settings()
	if settings == nil {
		return err
	}
	p.region, err = region.New(region.Config{
		Settings: *settings, HubID: id, Hub: regionapi.Hub{URL: h.URL(), Version: version.Version, Recipient: p.secretKeys.Recipient()},
		Keys: p.secretKeys, Sites: h.sites, Objects: p.objects, Catalog: releases.Catalog, Rollouts: rollouts, Pull: p.sources.PullParent,
		Ledger:   func() *assignment.Ledger { return p.rollouts.Ledger() },
		Findings: func(ctx context.Context) ([]alert.Finding, error) { return p.alerts.Findings(ctx) },
		SitePage: func(ctx context.Context, name string) (*dashboard.SiteDetail, error) {
			return p.dashboard.Site(ctx, name)
		},
		Self: func() (string, http.RoundTripper, error) {
			transport, err := p.forward.Transport()
			return h.api.Loopback().Host, transport, err
		},
		Log: h.log.With("component", "parent"),
	})
	releases.Regions.Own, releases.Regions.Prepare = settings.Token.Region, p.region.Prepare
	releases.Regions.ParentRollouts = p.region.ParentRollouts
	releases.Pins.Store = p.ownRegistry()
	return err
}

// serveRegion serves the repository and the images to a region, both read-only.
func (h *Hub) serveRegion(p *parts, name string) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/git/", p.sources.ServeRegion(name))
	pullOnly := func(_ *http.Request, verb, _ string) (user string, err error) {
		if verb != registry.VerbLogin && verb != registry.VerbPull {
			err = registry.ErrForbidden
		}
		return "system:region:" + name, err
	}
	images := registry.Config{Store: p.images, Authorize: pullOnly, Audit: p.audit.Record, Log: h.log.With("component", "registry")}
	mux.Handle("/", p.mount(route.Group{Routes: images.Routes()}))
	return mux
}

// regionFindings appends what is wrong with the hub's regions, or with its link to its parent.
func (r regions) regionFindings(ctx context.Context, found []alert.Finding) ([]alert.Finding, error) {
	return r.parent.Findings(ctx, r.region.AppendLost(found))
}

// regionTasks run on the leader.
func (r regions) regionTasks() []ha.Task {
	tasks := []ha.Task{{Name: "regions", Run: r.parent.Run}}
	if r.region != nil {
		tasks = append(tasks, ha.Task{Name: "parent", Run: r.region.Run})
	}
	return tasks
}
