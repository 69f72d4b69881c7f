package status

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/hub/images/siteimages"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// maxProblems is how many failing sites a status names.
const maxProblems = 10

// Server answers questions about the state of the fleet.
type Server struct {
	HubID    string
	Sites    *sites.Store
	Objects  *objects.Client
	Gate     *auth.Gate
	Sessions func() int                            // connected to this replica
	Newest   func() string                         // release
	Rollouts func(release string) []hubapi.Rollout // none unless the release is the newest
	Backup   func() hubapi.HubBackup
	Regions  Regions
	Images   *siteimages.Index
	Parent   func() *regionapi.Parent
	Apps     func() []*api.App // cached; callers must not change them
	// Room returns an error while the hub's disk has no room for a release.
	Room func() error
	// Unreleased names the commit of a source that waits for that room, or returns "". A full hub cannot store that.
	Unreleased func(source string) string
}

func (s *Server) serveStatus(r *http.Request, who user.Info) (*hubapi.Status, error) {
	scope := s.Gate.Scope(who)
	st, err := s.statusFor(r.Context(), scope)
	if err != nil {
		return nil, err
	}
	return st, s.addCommits(r.Context(), st, scope)
}

func (s *Server) serveAppSites(r *http.Request, who user.Info) ([]hubapi.AppStatus, error) {
	var states []wire.State
	for _, state := range r.URL.Query()["state"] {
		states = append(states, wire.State(state))
	}
	where, err := s.Sites.AppEverywhere(r.Context(), r.PathValue("app"), states...)
	where = append(where, s.Regions.AppEverywhere(r.Context(), r.PathValue("app"), states...)...)
	visible, teamOnly := s.Gate.VisibleApps(who), s.Gate.Scope(who).TeamOnly()
	where = slices.DeleteFunc(where, func(a sites.AppOnSite) bool {
		return !visible(a.Site, r.PathValue("app")) && (wire.ValidName(a.Site) || teamOnly)
	})
	images, imagesErr := s.Images.OfApp(r.Context(), r.PathValue("app"))
	list := make([]hubapi.AppStatus, len(where))
	for i, a := range where {
		list[i] = hubapi.AppStatus{Site: a.Site, AppStatus: a.AppStatus, Images: images[a.Site]}
	}
	return list, cmp.Or(err, imagesErr)
}

func (s *Server) serveSiteApps(r *http.Request, who user.Info) ([]hubapi.AppStatus, error) {
	name, visible := r.PathValue("site"), s.Gate.VisibleApps(who)
	if err := s.Gate.MaySeeSite(who, name); err != nil {
		return nil, route.Fail(http.StatusForbidden, err)
	}
	apps, err := s.siteApps(r.Context(), name)
	return slices.DeleteFunc(apps, func(a hubapi.AppStatus) bool { return !visible(name, a.Name) }), err
}

func (s *Server) siteApps(ctx context.Context, site string) (list []hubapi.AppStatus, err error) {
	apps, err := s.Sites.Apps(ctx, site)
	if err != nil {
		return nil, err
	}
	images, _, err := s.Images.AtSite(ctx, site)
	for _, a := range apps {
		list = append(list, hubapi.AppStatus{AppStatus: a, Images: images[a.Name]})
	}
	return list, err
}

// statusFor returns the status of the sites in a scope. Apps are counted only for the whole fleet, or for a team.
func (s *Server) statusFor(ctx context.Context, scope access.Scope) (*hubapi.Status, error) {
	if !scope.Bounded() || scope.Everywhere(access.View) {
		return s.fleetStatus(ctx)
	}
	st := &hubapi.Status{Sites: map[api.Phase]int{}, Apps: map[string]api.AppCounts{}, Hub: s.HubID, Newest: s.Newest()}
	st.Rollouts = slices.DeleteFunc(s.Rollouts(st.Newest), func(r hubapi.Rollout) bool { return !scope.SeesTeam(r.Team) })
	for _, app := range s.Apps() {
		if scope.InTeam(app.Labels[api.LabelTeam]) {
			st.Apps[app.Name] = app.Status.Sites
		}
	}
	all, _ := s.Sites.AllRemembered()
	all = slices.DeleteFunc(all, func(site *api.Site) bool { return !scope.SeesSite(site.Labels) })
	for i, site := range all {
		st.Sites[site.Status.Phase]++
		var err error
		if all[i], err = teamview.Site(ctx, s.Sites, scope, site); err != nil {
			return nil, err
		}
	}
	st.Total, st.Sessions = len(all), st.Sites[api.PhaseConnected]
	st.Troubles = problems(all)
	all = slices.DeleteFunc(all, revoked)
	st.Releases, st.Targeted = sites.ProgressOf(all), targeted(all, st.Newest)
	countWaits(st, all)
	st.Trade = sites.CountVerdicts(all, time.Now())
	return st, nil
}

func (s *Server) fleetStatus(ctx context.Context) (*hubapi.Status, error) {
	st := &hubapi.Status{Sites: map[api.Phase]int{}, Hub: s.HubID, Sessions: s.Sessions(), Newest: s.Newest()}
	st.Rollouts = s.Rollouts(st.Newest)
	var err error
	if st.Sites, err = s.Sites.CountPhases(ctx); err != nil {
		return nil, err
	}
	for _, n := range st.Sites {
		st.Total += n
	}
	if st.Releases, err = s.Sites.CountReleases(ctx); err != nil {
		return nil, err
	}
	apps, kept, err := s.Sites.CountAppsAndKept(ctx)
	if err != nil {
		return nil, err
	}
	all, _ := s.Sites.AllRemembered()
	st.Troubles = problems(all)
	all = slices.DeleteFunc(all, revoked)
	st.Apps, st.Kept, st.Targeted = byApp(apps), kept, targeted(all, st.Newest)
	countWaits(st, all)
	st.Trade = sites.CountVerdicts(all, time.Now())
	s.Regions.AddApps(st.Apps)
	st.Regions, st.Parent = s.Regions.List(), s.Parent()
	st.Backup = new(s.Backup())
	return st, nil
}

// revoked sites have left the fleet. Their last reports stay, and would count as failures or waits for ever.
func revoked(site *api.Site) bool { return site.Status.Phase == api.PhaseRevoked }

// problems lists the first sites that cannot trade, are at risk, or on which an app, a volume or its backup
// has a problem, and those that are outdated, or that the hub refuses or lags behind.
func problems(all []*api.Site) (out []hubapi.Trouble) {
	now := time.Now()
	all = slices.DeleteFunc(slices.Clone(all), func(site *api.Site) bool {
		st := &site.Status
		if st.Refused(now) != nil || st.Ahead() || (st.Outdated() && !revoked(site)) {
			return false
		}
		appsOrStorage := st.Apps.Failed+st.Apps.Warned != 0 || st.StorageProblem() != ""
		hasProblem := st.Verdict(now).Troubled() || (appsOrStorage && st.Message != "")
		return !hasProblem || revoked(site)
	})
	rank := func(site *api.Site) int {
		if t := site.Status.Verdict(now); t != nil && t.State == wire.CannotTrade {
			return 0
		}
		if st := &site.Status; st.Verdict(now).Troubled() || st.Apps.Failed > 0 || st.StorageProblem() != "" || st.Refused(now) != nil {
			return 1
		}
		return 2 // warnings must not crowd out failures
	}
	slices.SortFunc(all, func(a, b *api.Site) int { return cmp.Or(rank(a)-rank(b), strings.Compare(a.Name, b.Name)) })
	for _, site := range all[:min(len(all), maxProblems)] {
		out = append(out, hubapi.Trouble{Site: site.Name, Message: site.Status.Headline(now)})
	}
	return out
}

// targeted counts the sites that are assigned the newest release or will be.
func targeted(all []*api.Site, newest string) (n int) {
	if newest == "" {
		return 0
	}
	for _, site := range all {
		follows := assignment.Eligible(&sites.Seat{Pin: site.Spec.Pin, Suspend: site.Spec.Suspend || site.Status.Recovery.AppsStopped(), Phase: site.Status.Phase})
		if site.Status.Desired == newest || (follows && !site.Status.Outdated()) {
			n++
		}
	}
	return n
}
