package release

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/draft"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// checkedCommit keeps the rendering from a push's check until the commit is published.
type checkedCommit struct {
	change   *change     // without its files, which are the push's
	fleet    *repo.Fleet // likewise
	rendered *render.Result
	cohorts  cohort.Set
	images   *pins.Draft
	targets  []render.Site // as they were at the check
}

// review is the outcome of a check.
type review struct {
	checkedCommit
	summary *render.Plan // may be set although the commit is refused
	rollout string       // changes of windows, and the waves
}

// Check renders a commit as if it were released now, and writes the plan to out or returns everything that is wrong.
// With keep, it stores the bundles and keeps the rendering for Publish.
func (p *Publisher) Check(ctx context.Context, sourceName, commit string, tree fs.FS, keep bool, out io.Writer) error {
	if keep {
		if err := p.roomForPush(ctx, sourceName); err != nil {
			return err
		}
	}
	r, err := p.review(ctx, sourceName, commit, tree, p.cfg.Strict, p.cfg.Pins)
	if err == nil {
		p.coverRegions(ctx, &r, true, regionsWaitPush)
	}
	if r.summary != nil {
		fmt.Fprint(out, r.summary.String(), r.rollout)
	}
	if err == nil && keep && r.change.team != "" {
		err = p.checkGuardApproved(ctx, r.change.team)
	}
	if err == nil && keep {
		err = p.checkRestored(ctx, r.change, r.fleet)
	}
	if err != nil || !keep {
		return err
	}
	if err := p.cfg.Catalog.StoreBundles(r.rendered); err != nil {
		return errors.Join(errors.New("the commit is in order, but the hub cannot keep it"), err)
	}
	p.checkedMu.Lock()
	defer p.checkedMu.Unlock()
	r.fleet.Files, r.change.tree, r.change.baseTree = nil, nil, nil
	p.checked = r.checkedCommit
	return nil
}

// roomForPush refuses a user's push to a full hub. A commit that the hub has pulled is not to blame, and nobody would
// send it again: it is accepted, and waits.
func (p *Publisher) roomForPush(ctx context.Context, sourceName string) error {
	full := p.cfg.Room()
	if full == nil {
		return nil
	}
	if src, err := p.cfg.Objects.Source(ctx, sourceName); err == nil && src.Spec.Type != "Hosted" {
		return nil
	}
	return full
}

// review runs all checks of a push. It stores nothing but what renderer and lookups fetch.
func (p *Publisher) review(ctx context.Context, sourceName, commit string, tree fs.FS, renderer render.Renderer, lookups *pins.Service) (review, error) {
	newest := p.Newest()
	c, err := p.newChange(ctx, sourceName, commit, tree, newest)
	if err != nil {
		return review{}, err
	}
	var targets []render.Site
	var previous render.Index
	var reading errgroup.Group // beside the commit, which takes as long to load if it declares thousands of sites
	reading.Go(func() (err error) {
		targets, previous, err = p.currentSites(ctx)
		return err
	})
	fleet, findings := c.load(ctx, p.cfg.Strict.Workers)
	if err := reading.Wait(); err != nil {
		return review{}, err
	}
	if fleet == nil {
		return review{}, findings.Err()
	}
	cohorts, err := cohort.Read(ctx, p.cfg.Objects)
	if err != nil {
		return review{}, err
	}
	var ofGuests repo.Findings
	if c.team == "" { // as for binaries and windows, only the platform's commit can be the cause
		if ofGuests, err = p.checkGuests(ctx, fleet); err != nil {
			return review{}, err
		}
	}
	if len(findings) > 0 { // as in render.Renderer.Check: nobody will see the plan
		previous = render.Index{}
	}
	assigned := previous.Sites
	images := lookups.Draft(newest)
	renderer.Cohorts, renderer.Images, renderer.NewlyOutside = cohorts.Of, images, p.newlyOutside(ctx, newest)
	if renderer.Shared, err = p.keepOwnSites(ctx, fleet); err != nil {
		return review{}, err
	}
	var vanishing repo.Findings
	if c.team == "" && len(findings) == 0 {
		vanishing = p.checkVanishing(ctx, newest, fleet, cohorts)
	}
	rendered, more := p.render(ctx, c, fleet, renderer, targets, previous)
	if err := slices.Concat(findings, ofGuests, vanishing, more).Sorted().Err(); err != nil {
		return review{}, err
	}
	if c.team == "" {
		if err := p.cfg.CheckBinaries(rendered, assigned); err != nil {
			return review{}, err
		}
	}
	var text strings.Builder
	// The release has no name yet, so the sites of partial waves will differ from this plan's, but not their number.
	plan, err := p.checkRollouts(ctx, c.team, draft.Input{Seed: commit, Fleet: fleet, Rendered: rendered, Cohorts: cohorts}, &text)
	if err != nil {
		return review{summary: &rendered.Plan, rollout: text.String()}, err
	}
	added := countNewSites(fleet, targets)
	plan.Print(&text)
	if added > 0 {
		fmt.Fprintf(&text, "\n%s: not enrolled yet, and not counted in this plan's waves\n", prose.Count(added, "new site"))
	}
	return review{checkedCommit{c, fleet, rendered, cohorts, images, targets}, new(plan.WithoutStopped(rendered.Plan, added)), text.String()}, nil
}

// checkRollouts drafts the rollouts of a commit, and lists the changes of windows to out.
func (p *Publisher) checkRollouts(ctx context.Context, team string, in draft.Input, out io.Writer) (*draft.Plan, error) {
	newest, err := p.cfg.Catalog.BundlesReader(ctx)(p.Newest())
	if err != nil {
		return nil, err
	}
	if err := draft.CheckMoves(in.Fleet, in.Rendered.Plan, newest); err != nil {
		return nil, err
	}
	if team == "" {
		if err := p.checkWindows(ctx, in.Fleet, out); err != nil {
			return nil, err
		}
	}
	if err := p.noteRegions(ctx, out); err != nil {
		return nil, err
	}
	in.Pusher = team
	plan, err := p.plan(ctx, in)
	if err != nil {
		return nil, err
	}
	return plan.Of(team), nil
}

// countNewSites counts the declared sites that the hub creates only when it accepts the commit.
func countNewSites(fleet *repo.Fleet, known []render.Site) int {
	n := len(fleet.Sites)
	for i := range known {
		if fleet.Site(known[i].Name) != nil {
			n--
		}
	}
	return n
}

// currentSites returns the sites, and what they are assigned and run.
func (p *Publisher) currentSites(ctx context.Context) (targets []render.Site, index render.Index, err error) {
	if targets, err = p.cfg.Catalog.Targets(ctx, nil); err != nil {
		return nil, index, err
	}
	if index.Sites, index.ValuesAt, err = p.cfg.Sites.AssignedApps(ctx); err != nil {
		return nil, index, err
	}
	index.Bundle, index.Known = p.cfg.Blobs.Read, true
	index.Running, err = p.running(ctx)
	return targets, index, err
}

// takeChecked returns the result of a commit's check, which is empty if there is none. Sites that were edited since
// are rendered again by reconcile.
func (p *Publisher) takeChecked(sourceName, commit string) checkedCommit {
	p.checkedMu.Lock()
	defer p.checkedMu.Unlock()
	checked := p.checked
	c := checked.change
	if c == nil || c.commit != commit || c.team != teamOf(sourceName) {
		return checkedCommit{} // and another repository's push keeps its result
	}
	p.checked = checkedCommit{}
	overtaken := len(checked.fleet.Teams) > 0 && c.baseName() != p.newest
	if overtaken || p.capabilityChanged(checked.targets) {
		return checkedCommit{}
	}
	return checked
}

// capabilityChanged reports whether a site was upgraded or downgraded since a commit was rendered for it. The hub has
// already reacted to that change, so a stale rendering would hold an app back until the site changes again.
func (p *Publisher) capabilityChanged(rendered []render.Site) bool {
	return slices.ContainsFunc(rendered, func(then render.Site) bool {
		now, known := p.cfg.Sites.Remembered(then.Name)
		if !known {
			return false
		}
		otherLevel := then.Capability != nil && *then.Capability != now.Status.AssumedCapability()
		otherVersions := skew.NewSite(then.Atoll, then.Kubernetes, then.OtherKubernetes) != skew.SiteOf(&now.Status)
		return otherLevel || otherVersions || then.Adopted != now.Status.Adopted
	})
}

// running returns what each site runs of each app, which after a failed or halted release is not what Git says.
func (p *Publisher) running(ctx context.Context) (func(site, app string) render.Running, error) {
	newest := p.Newest()
	bySite := map[string]*sites.Seat{}
	var last *sites.Seat
	err := p.cfg.Sites.VisitSeats(ctx, nil, func(s *sites.Seat) {
		if !assignment.Eligible(s) || s.Outdated {
			return // a push does not reach the site
		}
		// Nearly all reports only confirm the assignment, and a large fleet has too many to keep.
		differing := slices.Clone(slices.DeleteFunc(s.States, func(st sites.AppState) bool {
			return st.State == wire.StateHealthy && slices.Contains(s.Apps, sites.ToldApp{App: st.App, Bundle: st.Bundle})
		}))
		if last == nil || last.Release != s.Release || !maps.Equal(last.Apart, s.Apart) || !slices.Equal(last.Apps, s.Apps) ||
			!slices.Equal(last.States, differing) {
			last = &sites.Seat{Release: s.Release, Apart: s.Apart, Apps: s.Apps, States: differing}
		}
		bySite[s.Site] = last
	})
	if err != nil {
		return nil, fmt.Errorf("read what sites run: %w", err)
	}
	return func(site, app string) render.Running {
		if s := bySite[site]; s != nil {
			return runningAt(s, app, newest)
		}
		return render.Running{}
	}, nil
}

// runningAt prefers the site's report to its assignment. A site without a report is taken to run its assignment.
func runningAt(s *sites.Seat, app, newest string) render.Running {
	var assigned wire.Digest
	if i := slices.IndexFunc(s.Apps, func(a sites.ToldApp) bool { return a.App == app }); i >= 0 {
		assigned = s.Apps[i].Bundle
	}
	run := render.Running{Bundle: assigned}
	if i := slices.IndexFunc(s.States, func(st sites.AppState) bool { return st.App == app }); i >= 0 {
		st := s.States[i]
		run.Bundle, run.Unhealthy = st.Bundle, st.State == wire.StateProgressing || st.State == wire.StateDegraded
		run.Unapplied = st.Bundle != assigned || st.State == wire.StateRolledBack || st.State == wire.StateFailed
	}
	run.Behind = run.Unapplied || s.ReleaseOf(app) != newest
	return run
}
