package release

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/release/desired"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/draft"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// createRollouts creates the rollouts of the newest release. The main one comes last and marks the set as complete, so
// every step before it can be repeated.
func (p *Publisher) createRollouts(ctx context.Context, tx *desired.Tx, fleet *repo.Fleet, rendered *render.Result) error {
	edits, err := p.cfg.Catalog.OpenEdits(ctx)
	if err != nil {
		return err
	}
	tx.Cache(p.newest, rendered)
	for site, edit := range edits {
		if edit.Withdrawn { // the commit was rendered as Git has it, with the edit
			tx.Forget(site)
		}
	}
	if err := p.cfg.Rollouts.DeclareWindows(ctx, fleet.Windows); err != nil { // they bind the commit's own rollouts
		return err
	}
	cohorts, err := p.cfg.Catalog.Cohorts(ctx, p.newest)
	if err != nil {
		return err
	}
	plan, err := p.plan(ctx, draft.Input{
		Seed: p.newest, Fleet: fleet, Rendered: rendered, Cohorts: cohorts, Pusher: p.byTeam, Parent: p.cfg.Regions.parentRollouts(p.newestCommit()),
	})
	if err != nil {
		return fmt.Errorf("plan the rollout of %s: %w", p.newest, err)
	}
	err = p.prepareRollouts(ctx, tx, plan, fleet)
	if err != nil {
		return err
	}
	for _, d := range plan.Drafts {
		if err := p.createRollout(ctx, d.Object(p.newest), d.Membership()); err != nil {
			return err
		}
	}
	var names strings.Builder
	plan.Of(p.byTeam).PrintNames(&names, p.newest)
	p.rolloutNames = names.String()
	tx.SetRolledOut(p.newest)
	p.cfg.Controller.Reload()
	return nil
}

// prepareRollouts carries out all of a plan but its drafts.
func (p *Publisher) prepareRollouts(ctx context.Context, tx *desired.Tx, plan *draft.Plan, fleet *repo.Fleet) error {
	err := p.cfg.Catalog.RefuseOlderHubs(ctx, p.newest)
	if err == nil {
		err = p.cfg.Rollouts.WriteDefinitions(ctx, p.newest, plan.Definitions)
	}
	for _, a := range plan.Amendments {
		if err == nil {
			err = p.cfg.Rollouts.Amend(ctx, p.newest, a)
		}
	}
	edited := fleet.Site(plan.Site) // nil also for a region's site
	if err != nil || edited == nil {
		return err
	}
	err = p.cfg.Catalog.RecordEdit(ctx, p.cfg.Catalog.Before(p.cfg.Catalog.Get(p.newest).Number), edited)
	if err != nil {
		return err
	}
	err = tx.Reassign(ctx, map[string]bool{plan.Site: true}, p.cfg.Controller.Ledger())
	if err != nil { // an old release that cannot be rendered must not hold up this one
		p.cfg.Log.Warn("the edit of a site is not applied yet", "site", plan.Site, "err", err)
		p.SitesChanged(plan.Site)
	}
	return nil
}

// ensureRollouts creates the rollouts of the newest release if a crash or an error left it without them.
func (p *Publisher) ensureRollouts(ctx context.Context, tx *desired.Tx) error {
	if p.newest == "" || tx.RolledOut() == p.newest {
		return nil
	}
	_, err := p.cfg.Objects.Resource(objects.Rollouts).Get(ctx, p.newest, metav1.GetOptions{})
	if err == nil {
		tx.SetRolledOut(p.newest)
		return nil
	}
	if !apierrors.IsNotFound(err) {
		return fmt.Errorf("look at rollout %s: %w", p.newest, err)
	}
	fleet, rendered, err := p.cfg.Catalog.Render(ctx, p.cfg.Catalog.Get(p.newest), nil)
	if err == nil {
		err = catalog.MissingApps(rendered)
	}
	if err != nil {
		return err
	}
	return p.createRollouts(ctx, tx, fleet, rendered)
}

// plan completes the input with the stored state, and drafts the rollouts.
func (p *Publisher) plan(ctx context.Context, in draft.Input) (*draft.Plan, error) {
	ledger, err := p.cfg.Rollouts.Ledger(ctx, p.cfg.Catalog.Before)
	if err != nil {
		return nil, err
	}
	if in.Windows, err = p.windowsWith(ctx, in.Fleet); err != nil {
		return nil, err
	}
	in.Now, in.Ledger, in.Regions, in.Mirror = time.Now(), ledger, p.isShared(ctx), p.mirror
	in.State = storedState{ctx: ctx, cfg: &p.cfg, bundles: p.cfg.Catalog.BundlesReader(ctx)}
	plan, err := draft.Build(in)
	if err = cmp.Or(err, ctx.Err()); err != nil { // Build takes a cancelled read for an unreadable release
		return nil, err
	}
	for _, warning := range plan.Warnings {
		p.cfg.Log.Warn("an earlier release cannot be compared", "err", warning)
	}
	return plan, nil
}

// storedState implements draft.State for one call of draft.Build, whose context it carries.
type storedState struct {
	ctx     context.Context
	cfg     *Config
	bundles func(release string) (assignment.Bundles, error)
}

func (s storedState) EachSite(do func(*sites.Seat)) error {
	return s.cfg.Sites.VisitSeats(s.ctx, nil, do)
}

func (s storedState) LoadMembers(r *assignment.Rollout) error {
	return s.cfg.Rollouts.LoadMembers(s.ctx, r)
}

func (s storedState) Bundles(release string) (assignment.Bundles, error) { return s.bundles(release) }

func (s storedState) Definitions(release string) (*draft.Definitions, error) {
	return s.cfg.Rollouts.Definitions(s.ctx, release)
}

func (s storedState) Cohorts(release string) (cohort.Set, error) {
	return s.cfg.Catalog.Cohorts(s.ctx, release)
}

func (s storedState) Fleet(release string) (*repo.Fleet, error) {
	return s.cfg.Catalog.SharedFleet(s.ctx, release)
}

func (s storedState) Render(release string, only map[string]bool) (*render.Result, error) {
	if bundles, err := s.bundles(release); err != nil || bundles == nil {
		return &render.Result{}, err
	}
	rendered, err := s.cfg.Catalog.Preview(s.ctx, s.cfg.Catalog.Get(release), only)
	if err != nil {
		return nil, err
	}
	rendered.Bundles = nil // they are large
	return rendered, nil
}
