package rolloutctl

import (
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// mayBeSiteEdit reports whether a Rollout object has no apps. Users can steer the edit of one site even when its
// rollout is no longer active. Steps cover only active rollouts, so such a change needs a reload.
func mayBeSiteEdit(o any) bool {
	u, ok := o.(*unstructured.Unstructured)
	return ok && u.GetLabels()[assignment.LabelEmptyRelease] != ""
}

// steerSiteEdits withdraws and restores the edits of single sites as their rollouts say. h is not shared yet.
func (c *Controller) steerSiteEdits(ctx context.Context, ledger *assignment.Ledger) error {
	if !slices.ContainsFunc(ledger.Rollouts, func(r *assignment.Rollout) bool { return r.EditedSite() != "" }) {
		return nil
	}
	open, err := c.cfg.Catalog.OpenEdits(ctx)
	if err != nil {
		return err
	}
	for _, r := range ledger.Rollouts {
		edit, found := open[r.EditedSite()]
		if !found || !r.IsEditAfter(edit.Follows) {
			continue
		}
		if edit.Withdrawn != r.Policy.Stopped() {
			err = c.steerSiteEdit(ctx, ledger, r, edit)
		}
		changed := r.NoteEditUndone(time.Now())
		if err == nil && changed {
			err = c.cfg.Store.WriteStatus(ctx, r.Name, r.APIStatus())
		}
		if err != nil {
			return fmt.Errorf("rollout %s: steer the edit of site %s: %w", r.Name, r.EditedSite(), err)
		}
	}
	return nil
}

// steerSiteEdit writes the record before the assignment. After a crash between the two, the next leader renders all
// sites again.
func (c *Controller) steerSiteEdit(ctx context.Context, ledger *assignment.Ledger, r *assignment.Rollout, edit catalog.OpenEdit) error {
	err := c.cfg.Store.LoadMembers(ctx, r)
	if err != nil {
		return err
	}
	tx := c.cfg.Desired.Lock()
	defer tx.Unlock()
	site := r.EditedSite()
	open, err := c.cfg.Catalog.OpenEdits(ctx)
	if err != nil || open[site] != edit { // a push that held the lock has changed the site's file
		return err
	}
	withdrawn, assignments := edit.Withdrawn, map[string]assignment.Assignment{}
	err = c.cfg.Sites.VisitSeats(ctx, map[string]bool{site: true}, func(s *sites.Seat) {
		withdrawn = r.WithdrawsEdit(s, edit.Withdrawn)
		if a, ok := ledger.ReassignEdited(s, r, time.Now()); ok {
			assignments[site] = a
		}
	})
	if err != nil || withdrawn == edit.Withdrawn {
		return err
	}
	tx.Forget(site)
	err = c.cfg.Catalog.SetWithdrawn(ctx, site, withdrawn)
	if err == nil {
		err = tx.Assign(ctx, assignments)
	}
	// The record may be stored although the assignment is not. The controller would then see nothing to do, so the
	// publisher has to assign the site.
	if err != nil {
		c.cfg.Unassigned(site)
	}
	return err
}
