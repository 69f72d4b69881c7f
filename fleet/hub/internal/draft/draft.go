// Package draft decides which rollouts a new release needs, and which sites each is for.
//
// One rule covers a push during a rollout: progress belongs to an app's content, not to a release. A release that
// leaves an app's content unchanged inherits the state of the rollout that brought that content, whether it is in
// progress or stopped. New content starts at the first wave.
//
// Build does no I/O of its own and reads no clock; it learns about sites and earlier releases through State.
package draft

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/hub/internal/schedule"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
)

// State gives Build read access to the sites and to earlier releases.
type State interface {
	// EachSite calls do for every site, in name order. do may modify the site.
	EachSite(do func(*sites.Seat)) error
	// LoadMembers calls r.SetMembers.
	LoadMembers(r *history.Rollout) error
	// Bundles returns the content of a release, or nil if there is no such release.
	Bundles(release string) (history.Bundles, error)
	// Fleet returns the repository at a release. Errors: sites.ErrNotFound.
	Fleet(release string) (*repo.Fleet, error)
	// Render renders a release for some of today's sites. The result is empty if there is no such release.
	Render(release string, only map[string]bool) (*render.Result, error)
}

// Input is a new release and what came before it.
type Input struct {
	Seed     string // picks the sites of partial waves; the release's name
	Fleet    *repo.Fleet
	Rendered *render.Result
	Cohorts  cohort.Set
	Past     []*history.Rollout // of earlier releases, as history.Arrange returns them
	State    State
	Windows  *schedule.Set // as they are with this release
	Now      time.Time
	// Pusher is the team whose commit has changed, or "" for the platform. What the platform's commit does to a team's
	// apps, such as taking them from a site, is not for the team to hold or undo.
	Pusher string
	// Regions is set at a parent, whose own sites do not show what the team's commit changes.
	Regions bool
}

// Plan is the result of Build.
type Plan struct {
	// Drafts ends with the catch-all, which always exists, even if it has nothing to do.
	Drafts []*Draft
	// Ahead and MaybeAhead count the connected and the offline sites that are history.Ahead.
	Ahead, MaybeAhead int
	// Warnings name earlier releases that could not be read. They are not errors, because the commit that repairs the
	// cause must get in.
	Warnings []error

	timing timing
}

// Inheritance is what a draft takes over from the earlier rollout that brought the same content.
type Inheritance uint8

const (
	// Fresh content starts at the first wave.
	Fresh Inheritance = iota
	// Continued content keeps its sites, waves, bake time and approvals.
	Continued
	// Restarted content has different waves now. It starts over, but remembers the sites that went offline with it.
	Restarted
	// Stopped content starts held or undone, as the earlier rollout ended.
	Stopped
)

// Draft is a rollout that is yet to be created: apps with the same strategy and inheritance, and their sites.
type Draft struct {
	Strategy repo.Strategy
	Apps     []string // nil for the catch-all
	Inherits Inheritance
	From     *history.Rollout // nil if Fresh

	owner         string   // the team whose apps these are
	teamSteers    bool     // unless From decides that
	forRegions    bool     // the draft is needed even if it has no site
	teamApps      []string // of the catch-all: see history.AnnotationTeamApps
	members       []string
	wave          map[string]int
	changed       map[string]bool
	knownFailures map[string][]string
	candidates    []rollout.Candidate
}

func newDraft(strategy repo.Strategy, inherits Inheritance, from *history.Rollout) *Draft {
	return &Draft{Strategy: strategy, Inherits: inherits, From: from, changed: map[string]bool{}, knownFailures: map[string][]string{}}
}

// builder is one call of Build.
type builder struct {
	Input
	bundles  history.Bundles // of the new release
	open     inProgress
	diffs    []siteDiff
	stopped  map[string]*history.Rollout // by app
	warnings []error
	timing   timing

	stoppedRemovals map[string]*history.Rollout // by app
}

// Build drafts the rollouts of a release.
func Build(in Input) (*Plan, error) {
	b := &builder{Input: in, bundles: history.Bundles{}, timing: timing{openings: schedule.Openings{Now: in.Now}}}
	for _, v := range in.Rendered.Variants {
		b.bundles[v.App] = append(b.bundles[v.App], string(v.Digest))
	}
	if err := b.findInProgress(); err != nil {
		return nil, fmt.Errorf("find out what is on its way: %w", err)
	}
	if err := b.diffSites(); err != nil {
		return nil, err
	}
	if err := b.findStopped(); err != nil {
		return nil, fmt.Errorf("find out what was halted: %w", err)
	}
	removed, err := b.removedApps()
	if err != nil {
		return nil, fmt.Errorf("find out how apps go: %w", err)
	}
	if err := b.findStoppedRemovals(removed); err != nil {
		return nil, fmt.Errorf("find out which removals were stopped: %w", err)
	}
	own, byApp := b.group(removed)
	catchAll := newDraft(in.Fleet.Strategy, Fresh, nil)
	b.addCandidates(func(app string) *Draft { return cmp.Or(byApp[app], catchAll) })
	plan := &Plan{Drafts: withCatchAll(own, catchAll), Warnings: b.warnings, timing: b.timing}
	plan.noteTeamApps(in.Fleet)
	for _, d := range plan.Drafts {
		if err := b.fillWaves(d); err != nil {
			return nil, err
		}
	}
	for _, site := range b.diffs {
		switch {
		case site.ahead && site.Away:
			plan.MaybeAhead++
		case site.ahead:
			plan.Ahead++
		}
	}
	return plan, nil
}

// group drafts a rollout for each set of apps that cannot go with the catch-all, because they have a strategy of their
// own, inherit something or are a team's. Removing an app is a change like any other.
func (b *builder) group(removed map[string]*repo.App) (drafts []*Draft, byApp map[string]*Draft) {
	byApp = map[string]*Draft{}
	add := func(of *repo.App, stop *history.Rollout) {
		app, strategy, owner := of.Name, of.Strategy, of.TeamName()
		inherits, from := Stopped, stop
		if stop == nil {
			inherits = Fresh
			if r := b.open.unchanged(app); r != nil && sameWaves(strategy, r) {
				inherits, from = Continued, r
			}
		}
		if inherits == Fresh && owner == "" && strategy.Same(b.Fleet.Strategy) {
			return
		}
		i := slices.IndexFunc(drafts, func(d *Draft) bool {
			return d.Inherits == inherits && d.From == from && d.owner == owner && d.Strategy.Same(strategy)
		})
		if i < 0 {
			drafts, i = append(drafts, newDraft(strategy, inherits, from)), len(drafts)
		}
		d := drafts[i]
		d.owner, d.teamSteers, d.forRegions = owner, b.Pusher != "", b.Regions && owner != "" && owner == b.Pusher
		d.Apps, byApp[app] = append(d.Apps, app), d
		if inherits == Continued || d.forRegions { // the sites that already have the app, or are a region's, show no difference
			d.changed[app] = true
		}
	}
	for _, app := range b.Fleet.Apps {
		add(app, b.stopped[app.Name])
	}
	for _, app := range slices.Sorted(maps.Keys(removed)) {
		add(removed[app], b.stoppedRemovals[app])
	}
	return drafts, byApp
}

// addCandidates gives each draft the sites at which its apps change.
func (b *builder) addCandidates(draftOf func(app string) *Draft) {
	isLast := func(d *Draft, site string) bool {
		return len(d.candidates) > 0 && d.candidates[len(d.candidates)-1].Name == site
	}
	for _, site := range b.diffs {
		for _, app := range site.changed {
			d := draftOf(app)
			if !isLast(d, site.Name) {
				d.candidates = append(d.candidates, site.Candidate)
			}
			if slices.Contains(site.untried, app) {
				d.candidates[len(d.candidates)-1].Untried = true
			}
			d.changed[app] = true
		}
		for _, app := range site.failed {
			if b.stopped[app] == nil && (b.open.sameContent[app] != nil || slices.Contains(site.trying, app)) {
				continue // the failure counts in the rollout that continues or restarts with this content
			}
			d := draftOf(app)
			d.knownFailures[site.Name] = append(d.knownFailures[site.Name], app)
		}
	}
	// A rollout that starts over also assesses the sites that are trying its content, although nothing changes for
	// them. Otherwise its first waves would be empty and pass at once.
	for _, site := range b.diffs {
		for _, app := range site.trying {
			d := draftOf(app)
			listed := isLast(d, site.Name) || slices.ContainsFunc(site.changed, func(app string) bool { return draftOf(app) == d })
			if d.Inherits != Continued && d.changed[app] && !listed {
				site.Has = true
				d.candidates = append(d.candidates, site.Candidate)
			}
		}
	}
}

// withCatchAll drops the drafts that have no purpose and appends the catch-all.
func withCatchAll(own []*Draft, catchAll *Draft) []*Draft {
	// Idle apps may as well go with the catch-all. Inherited ones may not, or they would be approved with it.
	own = slices.DeleteFunc(own, func(d *Draft) bool { return len(d.candidates) == 0 && d.Inherits == Fresh && !d.forRegions })
	i := slices.IndexFunc(own, func(d *Draft) bool {
		return d.Inherits == Continued && d.From.IsCatchAll() && d.owner == "" && d.Strategy.Same(catchAll.Strategy)
	})
	if i >= 0 && len(catchAll.candidates) == 0 { // nothing else is new, so the earlier catch-all continues as one
		catchAll = own[i]
		catchAll.Apps, own = nil, slices.Delete(own, i, i+1)
	}
	return append(own, catchAll)
}

// fillWaves puts a draft's candidates into waves.
func (b *builder) fillWaves(d *Draft) error {
	if d.Inherits == Continued {
		// Sites that the apps newly target join the last wave, rather than all getting them once the rollout is done.
		d.members, d.wave = rollout.Widen(d.From.Members, d.From.Wave, len(d.Strategy.AllWaves())-1, d.candidates)
		d.knownFailures = d.From.KnownFailures
		return nil
	}
	choices, err := choicesOf(d.Strategy)
	if err != nil {
		return err
	}
	d.members, d.wave = rollout.Assign(choices, d.candidates, b.Seed)
	if from := b.open.restarts(d); from != nil {
		d.Inherits, d.From = Restarted, from
	}
	return nil
}

func choicesOf(s repo.Strategy) ([]rollout.Choice, error) {
	var out []rollout.Choice
	for _, w := range s.AllWaves() {
		c := rollout.Choice{Cohort: w.Cohort, Percent: w.Percent, Count: w.Count}
		if w.Sites != "" {
			selector, err := labels.Parse(w.Sites)
			if err != nil {
				return nil, fmt.Errorf("wave %s: %w", w.Name, err)
			}
			c.Sites = selector
		}
		out = append(out, c)
	}
	return out, nil
}
