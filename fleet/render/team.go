package render

import (
	"context"
	"io/fs"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// Change is a new commit of one owner in a fleet with teams.
type Change struct {
	// Team has pushed the commit. It is "" for the platform.
	Team string
	// Had names the apps that the team has in the newest release.
	Had []string
	// Rest renders the other owners' apps. Its Made must return their bundles of the newest release.
	Rest Renderer
	// TrialImages resolves the images of a team's apps that wait for a handover. Its decisions must not be recorded,
	// because they would replace those for the platform's apps of the same names.
	TrialImages Images
}

// RenderChange is Render for a fleet with teams. It checks and plans the apps of the commit's owner, and then checks
// those against the other owners' apps. The result has the apps of all owners.
func (r *Renderer) RenderChange(ctx context.Context, fleet *repo.Fleet, c Change, sites []Site, previous Index) (*Result, repo.Findings) {
	if len(fleet.Teams) == 0 {
		return r.Render(ctx, fleet, sites, previous)
	}
	if r.Workers != nil {
		return r.Workers.render(ctx, r, fleet, &c, sites, previous)
	}
	owners := map[string]string{}
	for _, app := range fleet.Apps {
		owners[app.Name] = app.TeamName()
	}
	owned := func(app string) bool {
		owner, exists := owners[app]
		return (exists && owner == c.Team) || (!exists && (c.Team == "" || slices.Contains(c.Had, app)))
	}
	ownWork, ownPrevious := newWork(r, fleet.Of(c.Team)), previous.only(owned)
	if c.Team != "" {
		ownWork.platform = sync.OnceValue(func() []*variant { return platformVariants(ctx, &c.Rest, fleet, sites) })
	}
	if findings := ownWork.checkHandover(ctx, fleet, c, sites, previous); len(findings) > 0 {
		return nil, findings
	}
	own, findings := ownWork.render(team.With(ctx, c.Team), sites, ownPrevious)
	if len(findings) > 0 {
		return nil, findings
	}
	rest := c.Rest
	rest.Made = func(app, key string) ([]byte, error) {
		if !owned(app) {
			return c.Rest.Made(app, key)
		}
		if i := slices.IndexFunc(own.Variants, func(v Variant) bool { return v.App == app && v.Key == key }); i >= 0 {
			return own.Bundles[own.Variants[i].Digest], nil
		}
		return nil, nil
	}
	rest.MadeKeys = func(app string) (keys []string) {
		if !owned(app) && c.Rest.MadeKeys != nil {
			return c.Rest.MadeKeys(app)
		}
		for _, v := range own.Variants {
			if v.App == app {
				keys = append(keys, v.Key)
			}
		}
		return keys
	}
	allWork := newWork(&rest, fleet)
	all, findings := allWork.render(ctx, sites, Index{unplanned: true})
	if len(findings) > 0 {
		return nil, findings
	}
	// Only the whole fleet shows where an app lacks a dependency, or clashes with another owner's.
	for _, text := range all.Plan.Warnings {
		app, _, unfit := strings.Cut(strings.TrimPrefix(text, "app "), staysAsItIs)
		if unfit && (c.Team == "" || owned(app)) && !slices.Contains(own.Plan.Warnings, text) {
			own.Plan.Warnings = append(own.Plan.Warnings, text)
		}
	}
	for _, app := range c.Had {
		if c.Team == "" && owners[app] != "" {
			own.Plan.Warnings = append(own.Plan.Warnings, describeHandover(app, owners[app], previous, all))
		}
	}
	allWork.checkAcrossOwners(ownWork, all, previous, ownPrevious)
	if len(allWork.findings) > 0 {
		return nil, allWork.findings.Sorted()
	}
	across := slices.DeleteFunc(allWork.warnings, func(text string) bool {
		return slices.Contains(own.Plan.Warnings, text)
	})
	own.Plan.Warnings = append(across, own.Plan.Warnings...)
	all.Plan, all.Unused = own.Plan, own.Unused
	return all, nil
}

// checkHandover checks a team's copies of the platform's apps, as updates of what the sites run. No later check would:
// the push that releases the copies is the platform's, which checks only the platform's apps.
func (w *work) checkHandover(ctx context.Context, fleet *repo.Fleet, c Change, sites []Site, previous Index) repo.Findings {
	after := fleet.AfterHandover(c.Team)
	if after == nil {
		return nil
	}
	renderer := *w.renderer
	renderer.Images = c.TrialImages
	trial := newWork(&renderer, after)
	trial.platform = w.platform
	_, findings := trial.render(team.With(ctx, c.Team), sites, previous.only(func(app string) bool {
		return slices.ContainsFunc(after.Apps, func(a *repo.App) bool { return a.Name == app })
	}))
	return findings
}

// describeHandover makes up for the platform's plan, which lists no team's app.
func describeHandover(app, to string, previous Index, now *Result) string {
	text, losing := "app "+app+" passes to team "+to+", whose copy replaces the platform's", 0
	for site, apps := range previous.Sites {
		if _, had := apps[app]; had && !slices.ContainsFunc(now.Sites[site], func(a AppAt) bool { return a.App == app }) {
			losing++
		}
	}
	if losing > 0 {
		text += "; the app is removed from " + prose.Count(losing, "site") + " that the team's copy does not target"
	}
	return text
}

// only returns the index with some of the apps.
func (i Index) only(keep func(app string) bool) Index {
	sites := make(map[string]map[string]wire.Digest, len(i.Sites))
	filtered := map[uintptr]map[string]wire.Digest{} // sites with equal apps share one map
	for site, apps := range i.Sites {
		id := reflect.ValueOf(apps).Pointer()
		if filtered[id] == nil {
			filtered[id] = maps.Clone(apps)
			maps.DeleteFunc(filtered[id], func(app string, _ wire.Digest) bool { return !keep(app) })
		}
		sites[site] = filtered[id]
	}
	i.Sites = sites
	return i
}

// filesOf returns the repository that an app is in.
func filesOf(fleet *repo.Fleet, app *repo.App) fs.FS {
	if app.Team != nil {
		return app.Files
	}
	return fleet.Files
}

// buildGuard generates the objects by which sites enforce a team's bounds.
func buildGuard(v *variant) repo.Findings {
	t := v.app.GuardOf
	at := repo.Finding{File: repo.FleetFile, Line: t.Line, Key: "teams." + t.Name}
	manifests, err := team.Guard(&t.Team)
	if err != nil {
		at.Text = err.Error()
		return repo.Findings{at}
	}
	objects, findings := parseObjects(repo.FleetFile, manifests)
	for _, o := range objects {
		// Findings about such an object name it, and not a line of generated text.
		v.objects = append(v.objects, &object{data: o.data, file: repo.FleetFile + ":" + strconv.Itoa(t.Line)})
	}
	return findings
}

// checkTeam tells a team at its push what its sites would refuse.
func (w *work) checkTeam(v *variant) {
	if v.app.Team == nil {
		return
	}
	for _, o := range v.all() {
		t, u := v.app.Team, &unstructured.Unstructured{Object: o.data}
		problems := w.customKindProblems(t, o)
		if len(problems) == 0 {
			problems = team.Check(&t.Team, u)
		}
		for _, p := range problems {
			w.add(o.finding(p.Path, p.Text, p.Try))
		}
		for _, p := range team.Advise(&t.Team, u) {
			w.warnOf(o.finding(p.Path, p.Text, p.Try))
		}
	}
}

// keepOwnersSites leaves out the sites that the team, whose commit is being checked, has no business with.
func (w *work) keepOwnersSites() {
	if t := w.fleet.Owner; t != nil {
		w.sites = slices.DeleteFunc(w.sites, func(s *place) bool { return !t.Sites.Matches(labels.Set(s.labels)) })
	}
}

// checkedElsewhere reports whether an app is another owner's than that of the commit which is being checked.
func (w *work) checkedElsewhere(app string) bool {
	return w.fleet.Owner != nil && !slices.ContainsFunc(w.fleet.Apps, func(a *repo.App) bool { return a.Name == app })
}

// yielding returns those of two apps with a common object that are held back. A team never holds back the platform.
func yielding(a, b *repo.App) []string {
	switch {
	case a.Team != nil && b.Team == nil:
		return []string{a.Name}
	case a.Team == nil && b.Team != nil:
		return []string{b.Name}
	}
	return []string{a.Name, b.Name}
}

// holdBackUnrendered lets a site keep what it has of a team's app that cannot be rendered for it. A missing app of the
// platform keeps the whole release from the site instead, and no team may have that effect.
func holdBackUnrendered(s *place) {
	for _, a := range s.apps {
		if a.v.missing != "" && a.v.app.Team != nil {
			a.refuse("variant "+a.v.name()+" cannot be rendered: "+a.v.missing, "let team "+a.v.app.Team.Name+" push a fix")
		}
	}
}

// placeholder is the bundle that such an app is assigned. Should a site try it all the same, the site fails on the
// variable before it changes any object.
func placeholder(app *repo.App) ([]byte, wire.Digest, error) {
	return wire.Bundle{
		App: app.Name, Team: app.Team.Name, Requires: wire.CapabilityTeams,
		Variables: map[string]wire.Variable{"this_app_could_not_be_rendered": {Type: wire.TypeBool, Required: true}},
	}.Encode()
}
