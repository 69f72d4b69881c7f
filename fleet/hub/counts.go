package hub

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/sites"
)

// counts keeps the numbers in the status of releases and apps near the truth: they follow what sites report by a few seconds, in a large fleet
// by up to countAtLeast.
type counts struct {
	p     *parts
	dirty atomic.Bool
	last  map[string]any // what was written last, by object
}

// To count apps is to read a row for each site and app. A large fleet is counted less often, so that this takes a twentieth of the time.
const (
	countEvery   = 3 * time.Second
	countAtLeast = 15 * time.Second
)

func newCounts(p *parts) *counts { return &counts{p: p, last: map[string]any{}} }

func (c *counts) touch() { c.dirty.Store(true) }

func (c *counts) run(ctx context.Context, ready func()) error {
	client := c.p.objects
	ready()
	clear(c.last)
	c.touch()
	tick := time.NewTicker(countEvery)
	defer tick.Stop()
	seen := int64(0)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if now := c.p.sites.Seen(); now != seen {
			seen = now
			c.touch()
		}
		if !c.dirty.Swap(false) {
			continue
		}
		began := time.Now()
		if err := c.write(ctx, client); err != nil && ctx.Err() == nil {
			c.touch()
			c.p.log.Warn("numbers of releases and apps are behind", "err", err)
		}
		tick.Reset(min(max(countEvery, 20*time.Since(began)), countAtLeast))
	}
}

func (c *counts) write(ctx context.Context, client *objects.Client) error {
	progress, err := c.p.sites.CountReleases(ctx)
	if err != nil {
		return err
	}
	now := map[string]any{}
	for name, n := range progress {
		now["releases/"+name] = api.ReleaseStatus{Sites: n.Sites, Active: n.Active, Failed: n.Failed, Away: n.Away}
	}
	for key := range c.last { // nobody is to run it any more
		if strings.HasPrefix(key, "releases/") && now[key] == nil {
			now[key] = api.ReleaseStatus{}
		}
	}
	apps, err := c.p.sites.CountApps(ctx)
	if err != nil {
		return err
	}
	for name, n := range byApp(apps) {
		now["apps/"+name] = n
	}
	for key, status := range now {
		if reflect.DeepEqual(c.last[key], status) {
			continue
		}
		if err := patchStatus(ctx, client, key, status); err != nil {
			return err
		}
	}
	c.last = maps.Clone(now)
	return nil
}

func byApp(counted []sites.Count) map[string]api.AppCounts {
	out := map[string]api.AppCounts{}
	for _, c := range counted {
		n := out[c.App]
		n.Total += c.Sites
		switch c.State {
		case wire.StateHealthy, wire.StateHeld:
			n.Ready += c.Sites
		case wire.StateRolledBack:
			n.Failed += c.Sites
			n.RolledBack += c.Sites
		case wire.StateDegraded, wire.StateFailed:
			n.Failed += c.Sites
		default:
			n.Pending += c.Sites
		}
		out[c.App] = n
	}
	return out
}

// patchStatus writes part of the status of "releases/NAME" or "apps/NAME". One that is not there (any more) is passed over.
func patchStatus(ctx context.Context, client *objects.Client, key string, status any) error {
	resource, name := objects.Apps, strings.TrimPrefix(key, "apps/")
	if r, ok := strings.CutPrefix(key, "releases/"); ok {
		resource, name = objects.Releases, r
	}
	// A merge patch leaves alone what is omitted; numbers that became zero must be said.
	body, err := json.Marshal(map[string]any{"status": withZeros(status)})
	if err != nil {
		return err
	}
	_, err = client.Resource(resource).Patch(ctx, name, types.MergePatchType, body, metav1.PatchOptions{FieldManager: objects.FieldManager}, "status")
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write the numbers of %s: %w", key, err)
	}
	return nil
}

func withZeros(status any) any {
	switch s := status.(type) {
	case api.ReleaseStatus:
		return map[string]any{"sites": s.Sites, "active": s.Active, "failed": s.Failed, "away": s.Away}
	case api.AppCounts:
		return map[string]any{"sites": map[string]any{"total": s.Total, "ready": s.Ready, "failed": s.Failed, "rolledBack": s.RolledBack, "pending": s.Pending}}
	}
	return status
}

// of tells how far the rollouts of the newest release are.
func (w *rollouts) of(newest string) (out []Rollout) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.active {
		if r.spec.Release == newest { // a newer one may have just been made
			out = append(out, Rollout{Name: r.name, State: string(r.status.State), Message: r.status.Message, Left: r.status.Totals.Waiting + r.status.Totals.Changing})
		}
	}
	return out
}

// mostTroubles is how many sites a status names.
const mostTroubles = 10

// troubles lists sites with apps that have failed.
func (p *parts) troubles(sees func(*api.Site) bool) (out []Trouble) {
	all, _ := p.sites.AllRemembered()
	for _, site := range all {
		if site.Status.Apps.Failed > 0 && site.Status.Message != "" && sees(site) {
			out = append(out, Trouble{Site: site.Name, Message: site.Status.Message})
		}
	}
	slices.SortFunc(out, func(a, b Trouble) int { return strings.Compare(a.Site, b.Site) })
	return out[:min(len(out), mostTroubles)]
}

// statusFor is the status of those sites that somebody may see. What apps do is counted for the whole fleet alone.
func (p *parts) statusFor(ctx context.Context, scope access.Scope) (*Status, error) {
	if !scope.Bounded() || scope.Everywhere(access.View) {
		return p.status(ctx)
	}
	s := &Status{Sites: map[api.Phase]int{}, Apps: map[string]api.AppCounts{}, Hub: p.hub.id, Newest: p.releases.newest()}
	s.Rollouts = p.rollouts.of(s.Newest)
	sees := func(site *api.Site) bool { return scope.Allows(access.View, labels.Set(site.Labels)) }
	all, _ := p.sites.AllRemembered()
	all = slices.DeleteFunc(all, func(site *api.Site) bool { return !sees(site) })
	for _, site := range all {
		s.Sites[site.Status.Phase]++
	}
	s.Total, s.Sessions, s.Releases, s.Troubles = len(all), s.Sites[api.PhaseConnected], sites.ProgressOf(all), p.troubles(sees)
	return s, nil
}

func (p *parts) status(ctx context.Context) (*Status, error) {
	s := &Status{Sites: map[api.Phase]int{}, Hub: p.hub.id, Sessions: p.gateway.Channel().Connected(), Newest: p.releases.newest()}
	s.Rollouts = p.rollouts.of(s.Newest)
	var err error
	if s.Sites, err = p.sites.CountPhases(ctx); err != nil {
		return nil, err
	}
	for _, n := range s.Sites {
		s.Total += n
	}
	if s.Releases, err = p.sites.CountReleases(ctx); err != nil {
		return nil, err
	}
	apps, err := p.sites.CountApps(ctx)
	if err != nil {
		return nil, err
	}
	s.Apps = byApp(apps)
	s.Troubles = p.troubles(func(*api.Site) bool { return true })
	return s, nil
}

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
