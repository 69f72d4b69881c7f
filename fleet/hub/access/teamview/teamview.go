// Package teamview reduces sites and releases to what a team's users may see.
//
// Each function builds a new object from a list of fields, so a field that is added to a kind later stays hidden.
package teamview

import (
	"context"
	"errors"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/remedy"
)

// Site returns a site unchanged if the user's grants cover all of the site. Otherwise the result has the labels, the
// connection state, the variables that are listed for the user's teams, and a status that counts only those teams' apps.
func Site(ctx context.Context, store *sites.Store, scope access.Scope, site *api.Site) (*api.Site, error) {
	if !scope.TeamView(site.Labels) {
		return site, nil
	}
	st := &site.Status
	out := &api.Site{
		TypeMeta: site.TypeMeta, ObjectMeta: identity(site.ObjectMeta),
		Spec: api.SiteSpec{TimeZone: site.Spec.TimeZone, Pin: site.Spec.Pin, Suspend: site.Spec.Suspend, Variables: map[string]api.Value{}},
		Status: api.SiteStatus{
			Phase: st.Phase, Since: st.Since, LastSeen: st.LastSeen, Generation: st.Generation, DesiredGeneration: st.DesiredGeneration,
		},
	}
	for _, team := range scope.TeamsAt(site.Labels) {
		for _, name := range team.Spec.Variables {
			if value, ok := site.Spec.Variables[name]; ok {
				out.Spec.Variables[name] = value
			}
		}
	}
	if err := InRegion(site); err != nil {
		out.Status.Hub, out.Status.Message = st.Hub, err.Error()
		return out, nil
	}
	state, err := store.State(ctx, site.Name)
	if errors.Is(err, sites.ErrNotFound) { // the last event of a watch
		return out, nil
	}
	if err == nil {
		out.Status.Desired, err = state.OldestRelease(scope.AppsAt(site.Labels))
	}
	if err != nil {
		return nil, err
	}
	switch settled := sites.SummarizeApps(&out.Status, Apps(scope, site, state.Apps())); {
	case settled && st.Generation == st.DesiredGeneration:
		out.Status.Current = out.Status.Desired
	case st.Current < out.Status.Desired:
		out.Status.Current = st.Current
	}
	if st.Recovery.AppsStopped() {
		out.Status.Recovery, out.Status.Message = &api.SiteRecovery{Stopped: true, Summary: recovering}, recovering
	}
	return out, nil
}

const recovering = "the platform team is restoring the site, or has moved its apps to another"

// InRegion returns an error for a site whose apps only a region's hub knows. A parent relays no request of a team's
// user, because the region would give that user a role for all apps.
func InRegion(site *api.Site) error {
	if region := sites.RegionOf(site); region != "" {
		return remedy.Wrap(errors.New("the hub of region "+region+" has this site's apps"),
			"log in at that hub, where an administrator can grant you your team too")
	}
	return nil
}

// Apps removes from a site's reports those that the user may not see.
func Apps(scope access.Scope, site *api.Site, apps []wire.AppStatus) []wire.AppStatus {
	return slices.DeleteFunc(apps, func(a wire.AppStatus) bool { return !scope.SeesApp(site.Labels, a.Name) })
}

// Release returns a release that one of the user's teams has pushed, with only the apps and commits of those teams.
func Release(scope access.Scope, r *api.Release) *api.Release {
	s := &r.Spec
	return &api.Release{
		TypeMeta: r.TypeMeta, ObjectMeta: identity(r.ObjectMeta), Status: r.Status,
		Spec: api.ReleaseSpec{
			Number: s.Number, Source: s.Source, Commit: s.Commit, ShortCommit: s.ShortCommit, Ref: s.Ref, Author: s.Author, Title: s.Title,
			Message: s.Message, PushedBy: s.PushedBy, SignedBy: s.SignedBy, CommittedAt: s.CommittedAt, Ancestors: s.Ancestors,
			Apps:    slices.DeleteFunc(slices.Clone(s.Apps), func(a api.ReleaseApp) bool { return !scope.InTeam(a.Team) }),
			Commits: slices.DeleteFunc(slices.Clone(s.Commits), func(c api.SourceCommit) bool { return !scope.InTeam(c.Source) }),
		},
	}
}

func identity(m metav1.ObjectMeta) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: m.Name, UID: m.UID, ResourceVersion: m.ResourceVersion, CreationTimestamp: m.CreationTimestamp, Labels: m.Labels}
}
