// Package ui connects the dashboard to the hub. It feeds the dashboard's model from the sites store and the API, and
// carries out users' actions in their own name.
package ui

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/access/sso"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/pkg/version"
)

// Explainer returns a function that says why a site, or one of its apps, is not on the newest release.
// With forTeam, the answer for an app tells nothing of other apps. Errors: sites.ErrNotFound.
type Explainer func(ctx context.Context, site *api.Site, reported []wire.AppStatus, forTeam bool) (func(app string) string, error)

// Config is what a Backend needs.
type Config struct {
	Sites   *sites.Store
	Objects *objects.Client
	Gate    *auth.Gate
	Tree    func(ctx context.Context, source *api.Source, commit string) (fs.FS, error)
	Explain Explainer
	Images  Images
	Alerts  dashboard.Alerts
	Trail   dashboard.Trail
	Logins  *sso.Service // nil without single sign-on
	Regions Regions
	Log     *slog.Logger

	// SiteAPIs serves kubectl for all sites, including those of other replicas and of regions.
	SiteAPIs http.Handler
	Bundle   func(wire.Digest) ([]byte, error)

	TeamAlerts func(access.Scope) TeamAlerts
	// MaySteer is admit.Plugin.MaySteer.
	MaySteer func(context.Context, access.Scope, *api.Rollout, api.RolloutSpec) error
}

// Backend implements dashboard.Backend.
type Backend struct {
	cfg      Config
	fleet    *dashboard.Fleet
	sessions *dashboard.Sessions
	handler  *dashboard.Dashboard
	board    *board
	teams    teamFleets
	started  time.Time
}

// New returns the backend and its dashboard.
func New(cfg Config) (*Backend, error) {
	b := &Backend{cfg: cfg, fleet: dashboard.NewFleet(nil), sessions: dashboard.NewSessions(sessionStore{cfg.Sites}, nil)}
	b.board, b.teams.byScope, b.started = newBoard(b.fleet), map[string]*teamFleet{}, time.Now()
	pages := dashboard.Config{
		Fleet: b.fleet, Backend: b, Sessions: b.sessions, Alerts: cfg.Alerts, Trail: cfg.Trail, Version: version.Version, Log: cfg.Log,
	}
	if cfg.Logins != nil {
		pages.SSO = cfg.Logins
	}
	var err error
	b.handler, err = dashboard.New(pages)
	return b, err
}

// Routes returns /ui/. Package dashboard routes the paths below.
func (b *Backend) Routes() []route.Route {
	return []route.Route{{
		Pattern: "/ui/", Summary: "Serve the dashboard's pages and their data",
		Caller: route.Delegated("a dashboard session, for the data"), Scope: route.Filtered, Leader: true,
		Handler: route.Raw(b.handler.ServeHTTP),
	}, {
		Pattern: "GET /ui", Summary: "Redirect to the dashboard",
		Caller: route.Anyone(), Handler: route.Raw(http.RedirectHandler("/ui/", http.StatusFound).ServeHTTP),
	}}
}

// IsBrowser distinguishes a user who typed the hub's address from an API client.
func IsBrowser(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html")
}

// WithSessionToken authenticates a request to a route with Session set by the session's token. A site's response
// is untrusted: the CSRF header is required so that it cannot be opened as a page of this origin, and the response
// headers keep its scripts from running if it is.
func (b *Backend) WithSessionToken(w http.ResponseWriter, r *http.Request) *http.Request {
	w.Header().Set("Content-Security-Policy", "sandbox; default-src 'none'; frame-ancestors 'none'")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.Header.Get("Authorization") != "" {
		return r
	}
	token, err := b.sessions.Token(r, true)
	if err != nil {
		return r // the request stays anonymous
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Del("Cookie")
	r.Header.Del(dashboard.HeaderCSRF)
	return r
}

// Run keeps the dashboard's model up to date until ctx ends.
func (b *Backend) Run(ctx context.Context, ready func()) error {
	// End the browsers' event streams before the server waits for its open requests.
	defer context.AfterFunc(ctx, b.handler.Close)()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop, err := b.board.start(ctx, b.cfg.Objects)
	if err != nil {
		return err
	}
	wg.Go(func() {
		defer stop()
		b.board.refresh(ctx)
	})
	ready()
	for ctx.Err() == nil {
		known, seen := b.cfg.Sites.AllRemembered() // a list would decode a second copy of every site
		all := make([]dashboard.Site, 0, len(known))
		for _, site := range known {
			all = append(all, siteView(site))
		}
		b.fleet.Replace(all)
		changes, err := b.cfg.Sites.Watch(seen)
		if errors.Is(err, sites.ErrExpired) {
			continue
		}
		if err != nil {
			return err
		}
		b.follow(ctx, changes)
		changes.Stop()
	}
	return nil
}

// follow applies site changes until the watcher falls behind, when a new list is faster.
func (b *Backend) follow(ctx context.Context, changes *sites.Watcher) {
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			b.fleet.Tick()
		case e, ok := <-changes.Events():
			switch {
			case !ok:
				return
			case e.Deleted:
				b.fleet.Remove(e.Site.Name)
			default:
				b.fleet.Put(siteView(e.Site))
			}
		}
	}
}

func siteView(o *api.Site) dashboard.Site {
	st := &o.Status
	s := dashboard.Site{
		Name: o.Name, Labels: o.Labels, Phase: string(st.Phase), Desired: st.Desired, Current: st.Current,
		Generation: st.Generation, DesiredGeneration: st.DesiredGeneration,
		Apps: st.Apps.Total, AppsReady: st.Apps.Ready, AppsFailed: st.Apps.Failed - st.Apps.RolledBack, RolledBack: st.Apps.RolledBack > 0,
		Message: st.Message, Pinned: o.Spec.Pin != "", Suspended: o.Spec.Suspend,
		Boxes: len(st.Nodes), BoxesDown: len(st.Nodes) - st.ReadyNodes(), Uplink: st.Uplink, Hold: holdView(st.Hold), Metered: st.BackupLink() != "",
		StorageProblem: st.StorageProblem(), VolumeDown: volumeDown(st.Storage), Verdict: verdictView(o, time.Now()),
		NoRelease: st.Current == "", DeviceProblem: deviceProblem(st.Devices),
	}
	if name, ok := o.Spec.Variables["shopName"]; ok {
		s.ShopName = fmt.Sprintf("%.100s", fmt.Sprint(name.Any())) // bounded: browsers get this for every site
	}
	if st.Since != nil {
		s.Since = st.Since.Time
	}
	if d := o.Spec.Network.MayBeAwayFor; d != nil {
		s.MayBeAwayFor = d.Duration
	}
	return s
}
