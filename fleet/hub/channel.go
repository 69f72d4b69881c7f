package hub

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/channel"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/sites"
)

// reconnectPerSecond is how many sites may come back each second when the hub has gone away: a third of what one core can greet.
const reconnectPerSecond = 300

// newChannel makes the hub's end of the sites' connections.
func (p *parts) newChannel() *channel.Listener {
	return channel.NewListener(channel.ListenerConfig{
		Authenticate: p.enrol.Authenticate, Handler: p.siteHandler, Changed: p.siteChanged, Nonces: p.nonces, Log: p.log,
	})
}

// siteChanged notes that a site comes or goes.
func (p *parts) siteChanged(site string, online bool, hello wire.Hello) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second) // the session may be over, its end is still to be noted
	defer cancel()
	var err error
	if online {
		err = p.sites.Connected(ctx, site, p.hub.id, hello)
	} else {
		err = p.sites.Disconnected(ctx, site, p.hub.id)
	}
	p.teller.changed(site, online, err)
	if err != nil {
		p.log.Warn("a site's session is not noted", "site", site, "online", online, "err", err)
	}
}

// siteHandler answers what a site asks over its session. Who it is was settled when the session began. It is no ServeMux, which would take
// kilobytes for each site.
func (p *parts) siteHandler(site string, _ wire.Hello) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch route := r.Method + " " + r.URL.Path; {
		case route == "POST "+wire.PathHello:
			p.hello(w, r, site)
		case route == "GET "+wire.PathDesired:
			p.desired(w, r, site)
		case route == "POST "+wire.PathReport:
			p.report(w, r, site)
		case route == "POST "+wire.PathParcel:
			p.parcels.ServeHTTP(w, r)
		case strings.HasPrefix(r.URL.Path, wire.PathBlobs):
			p.serveBlob(w, r)
		default:
			http.NotFound(w, r)
		}
	})
}

func (p *parts) hello(w http.ResponseWriter, r *http.Request, site string) {
	var hello wire.Hello
	if err := wire.Decode(r.Body, wire.MaxHello, &hello); err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("read the hello: %w", err))
		return
	}
	defer p.teller.answer(site)()
	row, err := p.sites.Get(r.Context(), site)
	if err != nil {
		p.siteError(w, site, err)
		return
	}
	apps, err := p.sites.Apps(r.Context(), site)
	if err != nil {
		p.siteError(w, site, err)
		return
	}
	// A hub that the others took for dead, or whose database failed when the site came, has it as away.
	away := row.Status.Phase != api.PhaseConnected || row.Status.Hub != p.hub.id
	upgraded := hello.Versions.Atoll != row.Status.Agent || hello.Versions.Capability != row.Status.Capability
	if away || upgraded || hello.Generation != row.Status.Generation || hello.Node != row.Status.Node {
		if err := p.sites.Connected(r.Context(), site, p.hub.id, hello); err != nil {
			p.siteError(w, site, err)
			return
		}
	}
	// A site may have something newer from before this hub was restored from a backup. It takes nothing older in its place, so there is nothing
	// for it to fetch until the next release, whose number is higher.
	welcome := wire.Welcome{
		Generation: max(row.Status.DesiredGeneration, hello.Generation), BytesPerSecond: row.Spec.Network.BytesPerSecond,
		Report: hello.States != wire.StatesHash(apps), Time: time.Now().UTC().Truncate(time.Second),
		// Of all sites, not of those that are connected: the first to come back after a restart would take the fleet for a small one.
		ReconnectOver: 1 + p.sites.CountRemembered()/reconnectPerSecond,
	}
	if hello.Patches && !welcome.Report && welcome.Generation != hello.Generation && len(apps) > 0 {
		if welcome.Patch, err = p.patch(r.Context(), site, apps); err != nil {
			p.log.Debug("a site gets no patch, and fetches its release", "site", site, "err", err)
		}
	}
	httpjson.Write(w, http.StatusOK, welcome)
}

// patch is the short way from the apps that a site has reported to what it is to run, or nil.
func (p *parts) patch(ctx context.Context, site string, reported []wire.AppStatus) (*wire.Patch, error) {
	d, err := p.sites.Desired(ctx, site)
	if err != nil {
		return nil, err
	}
	return p.patcher.Make(reported, d, func() (wire.Envelope, error) { return p.seal(ctx, d) })
}

// seal adds the secrets to what a site is to run, and signs it.
func (p *parts) seal(ctx context.Context, d *wire.Desired) (wire.Envelope, error) {
	if err := p.sealSecrets(ctx, d); err != nil {
		return wire.Envelope{}, err
	}
	return wire.SealDesired(d, p.keys.Current())
}

func (p *parts) desired(w http.ResponseWriter, r *http.Request, site string) {
	defer p.teller.answer(site)()
	d, err := p.sites.Desired(r.Context(), site)
	if err != nil {
		p.siteError(w, site, err)
		return
	}
	envelope, err := p.seal(r.Context(), d)
	if err != nil {
		p.siteError(w, site, err)
		return
	}
	httpjson.Write(w, http.StatusOK, envelope)
}

func (p *parts) report(w http.ResponseWriter, r *http.Request, site string) {
	var report wire.Report
	err := wire.Decode(r.Body, wire.MaxReport, &report)
	if err == nil {
		err = report.Check()
	}
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("read the report: %w", err))
		return
	}
	defer p.teller.answer(site)()
	hash, err := p.sites.Report(r.Context(), site, &report)
	if err != nil {
		p.siteError(w, site, err)
		return
	}
	p.counts.touch()
	p.rollouts.touch(site)
	p.metrics.reports.Add(1)
	httpjson.Write(w, http.StatusOK, wire.Received{All: hash != report.States && !report.All})
}

func (p *parts) siteError(w http.ResponseWriter, site string, err error) {
	if errors.Is(err, sites.ErrNotFound) {
		httpjson.WriteProblem(w, http.StatusNotFound, errors.New("nothing is known yet of what this site is to run"))
		return
	}
	p.log.Warn("a site's request failed", "site", site, "err", err)
	httpjson.WriteProblem(w, http.StatusInternalServerError, errors.New("the hub cannot answer now"))
}

// seen writes now and then when sites were last heard of: one row for each site that is connected, in one go.
func (p *parts) seen(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(seenEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		heard := map[string]time.Time{}
		for _, s := range p.channel.Sessions() {
			if time.Since(s.LastHeard) < seenEvery {
				heard[s.Site] = s.LastHeard
			}
		}
		if err := p.sites.SeenAt(ctx, heard); err != nil && ctx.Err() == nil {
			p.log.Warn("when sites were last seen is not noted", "err", err)
		}
	}
}

const seenEvery = 15 * time.Minute

// siteRoutes are what people ask about one site beyond its object.
func (p *parts) siteRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/sites/{site}/apps", p.gate.RequireSite("get", "sites/apps", access.View, func(w http.ResponseWriter, r *http.Request, _ user.Info) {
		apps, err := p.sites.Apps(r.Context(), r.PathValue("site"))
		httpjson.WriteList(w, apps, err)
	}))
	mux.HandleFunc("GET /v1/apps/{app}/sites", p.gate.Require("get", "sites/apps", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		var states []wire.State
		for _, s := range r.URL.Query()["state"] {
			states = append(states, wire.State(s))
		}
		where, err := p.sites.AppEverywhere(r.Context(), r.PathValue("app"), states...)
		sees := p.gate.VisibleSites(who)
		where = slices.DeleteFunc(where, func(a sites.AppOnSite) bool { return !sees(a.Site) })
		httpjson.WriteList(w, where, err)
	}))
	mux.Handle("GET /v1/status", p.forward.ToLeader(p.gate.Require("list", "sites", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		status, err := p.statusFor(r.Context(), p.gate.Scope(who))
		if err != nil {
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
			return
		}
		httpjson.Write(w, http.StatusOK, status)
	})))
}

// labelsOrVariablesChanged tells whether a change of a site may change what it is to run.
func labelsOrVariablesChanged(e sites.Event) bool {
	if e.Created || len(e.Before) != len(e.Site.Labels) {
		return true
	}
	for k, v := range e.Site.Labels {
		if e.Before[k] != v {
			return true
		}
	}
	return e.SpecChanged
}

// drainWithin bounds the farewell to all sites.
const drainWithin = 5 * time.Second

// spread is the time over which sites come back after a planned stop.
func spread(sites int) time.Duration {
	return 2*time.Second + time.Duration(sites/reconnectPerSecond)*time.Second
}
