package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/check"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// Running is what a site runs of an app.
type Running struct {
	// Bundle is the one that the site applied last in full. Without one, updates at the site are not checked.
	Bundle wire.Digest
	// Behind reports that the site does not run the app as the newest release has it: the release failed there, was
	// halted or has not arrived yet.
	Behind bool
	// Unapplied reports that the site does not run what was assigned, so Index.Values does not describe the site.
	Unapplied bool
	// Unhealthy reports that the app is progressing or degraded, so its claims may not have the sizes that Bundle asks for.
	Unhealthy bool
}

// transition is what sites have in common that take the same step.
type transition struct {
	from, to      wire.Digest
	valuesChange  bool
	behind        bool
	unhealthy     bool
	assignedAgain bool // the commit changes nothing for the site, which has not reached its assignment
}

// transitionSites are the sites of a transition, by their values before and after.
type transitionSites struct {
	transition
	v       *variant
	byKey   map[string]*valueGroup
	ordered []*valueGroup
}

type valueGroup struct {
	old, now map[string]any
	first    string // site
	sites    int
}

// checkUpdates checks the step from what each site runs to what the commit gives it, and adds a finding for each object
// that cannot be updated. It returns the objects that force replaces, by app, and warnings.
func checkUpdates(w *work, c *comparison) (replaced map[string][]Removal, warnings []string) {
	if w.renderer.Accepted || len(c.previous.Sites) == 0 {
		return nil, nil
	}
	all := transitions(w, c)
	steps := map[[2]wire.Digest]*step{}
	tally := updateTally{}
	var outcomes []groupOutcome
	for _, t := range all {
		if t.from == t.to && !t.valuesChange {
			continue
		}
		pair := [2]wire.Digest{t.from, t.to}
		if steps[pair] == nil {
			steps[pair] = w.newStep(t.v.app, c.contents(t.from), c.contents(t.to))
		}
		if s := steps[pair]; s.before.bundle != nil && s.after.bundle != nil {
			for _, g := range t.ordered {
				o := groupOutcome{t, g, s.outcome(g)}
				tally.addBlocked(c, o)
				outcomes = append(outcomes, o)
			}
		}
	}
	if len(tally) == 0 {
		return nil, nil
	}
	for _, t := range all {
		if t.from == t.to && !t.valuesChange {
			outcomes = append(outcomes, groupOutcome{t: t})
		}
	}
	for _, o := range outcomes {
		tally.addPossible(c, o)
	}
	return tally.report(w)
}

// transitions groups the sites, so that the cost of the check does not grow with the fleet.
func transitions(w *work, c *comparison) []*transitionSites {
	byTransition := map[transition]*transitionSites{}
	var all []*transitionSites
	for _, s := range w.sites {
		bundles := c.previous.Sites[s.name]
		for n, at := range c.r.Sites[s.name] {
			assigned := bundles[at.App]
			run := Running{Bundle: assigned}
			if c.previous.Running != nil {
				run = c.previous.Running(s.name, at.App)
			}
			if run.Bundle == "" || at.Digest == "" || at.Unfit != "" {
				continue
			}
			old, known := c.previous.valuesAt(s.name, at.App)
			same := !known || c.compared.same(old, at.Variables)
			t := transition{run.Bundle, at.Digest, !same && !run.Unapplied, run.Behind, run.Unhealthy, same && assigned == at.Digest}
			if !t.valuesChange {
				old = at.Variables
			}
			group := byTransition[t]
			if group == nil {
				group = &transitionSites{transition: t, v: s.apps[n].v, byKey: map[string]*valueGroup{}}
				byTransition[t], all = group, append(all, group)
			}
			group.add(s.name, s.apps[n].key, old, at.Variables)
		}
	}
	return all
}

// add counts a site.
func (t *transitionSites) add(site, key string, old, now map[string]any) {
	if t.valuesChange {
		key += fmt.Sprint(old)
	}
	g := t.byKey[key]
	if g == nil {
		g = &valueGroup{old: old, now: now, first: site}
		t.byKey[key], t.ordered = g, append(t.ordered, g)
	}
	g.sites++
}

// groupOutcome are the objects that a group of sites cannot change in place.
type groupOutcome struct {
	t       *transitionSites
	g       *valueGroup
	blocked map[id]objectStep
}

type appObject struct {
	app string
	id
}

// updateTally has the objects that some site cannot change in place.
type updateTally map[appObject]*blockedUpdate

type blockedUpdate struct {
	replaced int // sites where force replaces the object

	sites int // where the update fails; the following fields describe the first of them
	first string
	v     *variant
	objectStep

	// failsCurrent and failsBehind: the commit assigns the failing update to such a site.
	failsCurrent, failsBehind bool
	// worksCurrent and worksBehind: such a site has the object and can take the step.
	worksCurrent, worksBehind bool
	// unhealthy: so is the app at one of the sites. beyondRequest: at one of them more fails than a claim's lower request.
	unhealthy, beyondRequest bool
	// beyondVersions: at one of them more fails than a CustomResourceDefinition's dropped version.
	beyondVersions bool
}

func (u updateTally) addBlocked(c *comparison, o groupOutcome) {
	app := o.t.v.app
	for i, step := range o.blocked {
		key := appObject{app.Name, i}
		if u[key] == nil {
			u[key] = &blockedUpdate{}
		}
		b := u[key]
		if step.forced && step.keptBy == "" && len(step.guardedKinds(app, i)) == 0 {
			b.replaced += o.g.sites
			continue
		}
		if b.sites == 0 {
			b.first, b.v, b.objectStep = o.g.first, o.t.v, step
		}
		b.sites += o.g.sites
		old := c.contents(o.t.from).objects[i]
		unhealthy := o.t.unhealthy || (old != nil && check.ClaimExceedsQuota(old.data, app.Team)) // before sites say so
		b.unhealthy, b.beyondRequest = b.unhealthy || unhealthy, b.beyondRequest || !step.lowersRequest(i)
		b.beyondVersions = b.beyondVersions || !step.onlyDropsStoredVersions(i)
		if !o.t.assignedAgain {
			b.failsBehind, b.failsCurrent = b.failsBehind || o.t.behind, b.failsCurrent || !o.t.behind
		}
	}
}

func (u updateTally) addPossible(c *comparison, o groupOutcome) {
	for key, b := range u {
		if _, blocked := o.blocked[key.id]; blocked || key.app != o.t.v.app.Name {
			continue
		}
		if c.contents(o.t.from).objects[key.id] != nil && c.contents(o.t.to).objects[key.id] != nil {
			b.worksBehind, b.worksCurrent = b.worksBehind || o.t.behind, b.worksCurrent || !o.t.behind
		}
	}
}

// refuses decides between a finding and a warning. A step that works at a site that is behind is a revert, which must
// always be possible. A site that is behind does not keep a step from the sites that can take it.
func (b *blockedUpdate) refuses() bool {
	return !b.worksBehind && (b.failsCurrent || (b.failsBehind && !b.worksCurrent))
}

func (u updateTally) report(w *work) (replaced map[string][]Removal, warnings []string) {
	replaced = map[string][]Removal{}
	for _, key := range slices.SortedFunc(maps.Keys(u), func(a, b appObject) int {
		return cmp.Or(cmp.Compare(a.app, b.app), cmp.Compare(a.String(), b.String()))
	}) {
		b := u[key]
		if b.replaced > 0 {
			replaced[key.app] = append(replaced[key.app], Removal{Object: key.String(), Sites: b.replaced, Replaced: true})
		}
		if b.unhealthy && !b.beyondRequest {
			warnings = append(warnings, loweredRequestWarning(key))
			continue
		}
		if b.onlyDropsStoredVersions(key.id) && !b.beyondVersions {
			warnings = append(warnings, droppedVersionWarning(key))
			continue
		}
		for _, p := range b.problems {
			if f := b.finding(key.id, p); b.refuses() {
				w.add(f)
			} else {
				warnings = append(warnings, f.String())
			}
		}
	}
	return replaced, warnings
}

func (b *blockedUpdate) finding(i id, p dryrun.Problem) repo.Finding {
	app := b.v.app
	where := "site " + b.first
	if b.sites > 1 {
		where += fmt.Sprintf(" and %d more", b.sites-1)
	}
	text := "cannot be changed at " + where + ": " + p.Text
	try := fmt.Sprintf("keep the old value, or give the %s a new name, or annotate it with `%s: enabled` "+
		"(directly or through patches in %s) to have it deleted and created again", i.Kind, forceMarker, app.File)
	guarded := b.guardedKinds(app, i)
	// The app's list replaces the fleet's, so the line repeats what is allowed already.
	allow := fmt.Sprintf("`guards: {allowDelete: [%s]}` in %s", strings.Join(slices.Concat(app.Guards.AllowDelete, guarded), ", "), app.File)
	switch {
	case b.keptBy != "":
		try = fmt.Sprintf("keep the old value, or give the %s a new name; %s can replace it only after a release has removed `%s`",
			i.Kind, forceMarker, b.keptBy)
	case b.forced:
		text = fmt.Sprintf("%s would delete the %s at %s, and guards.allowDelete does not name that kind: %s",
			forceMarker, strings.Join(guarded, " and the "), where, p.Text)
		try = "keep the old value, or allow the deletion with " + allow
	case len(guarded) > 0:
		try += "; that also needs " + allow
	}
	if i.Kind == "PersistentVolumeClaim" {
		try += "; the data of a deleted claim is lost"
	}
	if b.takesClaims {
		try += "; the claims and their data go with the StatefulSet, unless an earlier release sets whenDeleted to Retain"
	}
	if b.lowersRequest(i) {
		try += "; " + allowEntry("schema", i.Kind+"/"+i.Name) + " lowers the request only where the claim failed to grow"
	}
	if i.Kind == "StatefulSet" && slices.Contains(p.Path, "volumeClaimTemplates") {
		try += "; a new name starts on empty claims; to grow a claim, leave the template and add the claim itself as a manifest"
	}
	o := &object{file: app.File}
	if n := slices.IndexFunc(b.v.objects, func(o *object) bool { return o.id() == i }); n >= 0 {
		o = b.v.objects[n]
	}
	return o.view().NamedFinding(p.Path, text, try)
}
