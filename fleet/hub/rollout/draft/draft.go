// Package draft decides which rollouts a new release needs, and which sites each is for.
//
// A release gets rollouts only for the apps that it changes, and they start at the first wave. The rollouts of all other
// apps go on untouched.
//
// Build does no I/O of its own and reads no clock; it learns about sites and earlier releases through State.
package draft

import (
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// State gives Build read access to the sites and to earlier releases.
type State interface {
	// EachSite calls do for every site, in name order. do may modify the site.
	EachSite(do func(*sites.Seat)) error
	// LoadMembers calls r.SetMembers.
	LoadMembers(r *assignment.Rollout) error
	// Bundles returns the content of a release, or nil if there is no such release.
	Bundles(release string) (assignment.Bundles, error)
	// Fleet returns the repository at a release. Errors: sites.ErrNotFound.
	Fleet(release string) (*repo.Fleet, error)
	// Definitions returns those that were stored for a release, or nil.
	Definitions(release string) (*Definitions, error)
	// Cohorts returns the cohorts that a release was made with.
	Cohorts(release string) (cohort.Set, error)
	// Render renders a release for some of today's sites (nil: all). The result is empty if there is no such release.
	Render(release string, only map[string]bool) (*render.Result, error)
}

// Input is a new release and what came before it.
type Input struct {
	Seed     string // picks the sites of partial waves; the release's name
	Fleet    *repo.Fleet
	Rendered *render.Result
	Cohorts  cohort.Set
	Ledger   *assignment.Ledger // of the earlier releases
	State    State
	Windows  *schedule.Set // as they are with this release
	Now      time.Time
	// Pusher is the team whose commit has changed, or "" for the platform. A commit of the platform can change a team's
	// apps too, as by taking them from a site. The team may not hold or undo such a rollout.
	Pusher string
	// Regions is set at a parent, whose own sites do not show all that a commit changes.
	Regions bool
	// Mirror returns, at a parent, what it knows of a region's site, or nil if no region has the site.
	Mirror func(site string) *repo.Site
	// Parent names, at a region, the parent's rollout of each app. A region skips releases, and so may get several
	// changes in one. The parent steers those separately, so they must not be joined in one rollout.
	Parent map[string]string
}

// Plan is the result of Build.
type Plan struct {
	// Drafts ends with the main rollout, which always exists, even if it has no apps.
	Drafts      []*Draft
	Amendments  []Amendment
	Definitions *Definitions
	// Site is set if the release only edits this one site, which gets the edit at once.
	Site string
	// Ahead and MaybeAhead count the connected and the offline sites that are assignment.Ahead.
	Ahead, MaybeAhead int
	// Warnings name earlier releases that could not be read. As errors they would also refuse the commit that repairs
	// the cause.
	Warnings []error

	timings     []*timing
	notes       []note
	untouched   []string // apps that differ at some sites only because of earlier rollouts
	outdated    []string // sites that get only what upgrades them
	editedSites int
	defaults    string // how changes of the apps without waves go out; empty if no app is such
}

// Draft is a rollout that is yet to be created: changed apps that move together, and their sites.
type Draft struct {
	Strategy repo.Strategy
	Apps     []string
	kin

	main          bool
	spec          api.RolloutSpec // the fields that the strategy decides
	teamSteers    bool            // the team may steer the rollout; ignored if Repeats is set
	sharesContent bool            // it brings some sites the same content as Behind
	stop          assignment.Stop // how Repeats has stopped the content
	change        *assignment.Change
	assessed      []string // the apps that the edit of one site changes
	members       []string
	wave          map[string]int
	knownFailures map[string][]string
	candidates    []rollout.Candidate
}

// builder is one call of Build.
type builder struct {
	Input
	bundles       assignment.Bundles // of the new release
	before, after *Definitions
	previous      *repo.Fleet               // see previousFleet
	renderings    map[string]*render.Result // see repeatsValues
	warnings      []error
	timings       []*timing
	canaries      int // see countCanaries

	changed   map[string]bool     // apps
	redefined map[string]bool     // those of changed that differ whatever the site files say
	edited    map[string][]string // by site, the apps that its file changes there
	onlySite  string              // see Plan.Site

	// diffSites fills in the rest. The maps are by changed app.
	diffs     []siteDiff
	changedAt map[string][]string // the sites that get something new
	kept      map[string]bool     // some site has the app as the release brings it
	reverts   map[string]bool     // the sites that the current rollout has yet to reach would get nothing new
}

// Build drafts the rollouts of a release.
func Build(in Input) (*Plan, error) {
	b := &builder{
		Input: in, bundles: assignment.Bundles{}, after: define(in.Fleet, in.Rendered, in.Cohorts), renderings: map[string]*render.Result{},
		changed: map[string]bool{}, edited: map[string][]string{},
	}
	for _, v := range in.Rendered.Variants {
		b.bundles[v.App] = append(b.bundles[v.App], string(v.Digest))
	}
	err := b.findChanged()
	if err != nil {
		return nil, fmt.Errorf("compare with the previous release: %w", err)
	}
	b.canaries, err = countCanaries(in.State)
	if err != nil {
		return nil, fmt.Errorf("count the sites: %w", err)
	}
	plan := &Plan{Definitions: b.after, Site: b.onlySite, editedSites: len(b.edited)}
	plan.Amendments, err = b.findAmendments()
	if err == nil {
		err = b.diffSites(plan)
	}
	if err != nil {
		return nil, err
	}
	plan.Drafts, err = b.group()
	if err != nil {
		return nil, fmt.Errorf("look for stopped content: %w", err)
	}
	for _, d := range plan.Drafts {
		err = b.complete(d)
		if err != nil {
			return nil, err
		}
	}
	b.noteEarlier(plan)
	plan.defaults = b.describeDefaults()
	plan.Warnings, plan.timings = b.warnings, b.timings
	return plan, nil
}

func (b *builder) loadMembers(r *assignment.Rollout) error {
	if r.Wave != nil {
		return nil
	}
	return b.State.LoadMembers(r)
}

// fillWaves puts a draft's candidates into waves.
func (d *Draft) fillWaves(seed string) error {
	choices, err := choicesOf(d.Strategy)
	if err == nil {
		d.members, d.wave = rollout.Assign(choices, d.candidates, seed)
	}
	return err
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
