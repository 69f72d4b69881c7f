package rolloutctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// advancer is Ledger.Advance or Ledger.Queue.
type advancer func(*sites.Seat, *assignment.Rollout, assignment.Assignment, assignment.ContentReader, time.Time) (assignment.Assignment, bool, error)

// assign gives sites the rollout's release.
func (c *Controller) assign(ctx context.Context, r *assignment.Rollout, names []string, advance advancer) error {
	if len(names) == 0 {
		return nil
	}
	approved, contentOf := c.ledger.Approved(), c.cfg.Catalog.BundlesReader(ctx)
	assigned, err := c.write(ctx, r, names, func(s *sites.Seat) (assignment.Assignment, bool, error) {
		return advance(s, r, approved, contentOf, time.Now())
	})
	if err != nil {
		return fmt.Errorf("rollout %s: %w", r.Name, err)
	}
	now := time.Now()
	for name, a := range assigned {
		c.sites.Assigned(c.ledger, name, a, now)
	}
	// A site may have been skipped because it or the rollout had changed, so all are observed again.
	c.Touch(names...)
	return nil
}

// revertUnaccepted takes a stopped rollout back from the sites that have not accepted it. Resuming assigns it again.
func (c *Controller) revertUnaccepted(ctx context.Context, r *assignment.Rollout, names []string) error {
	if len(names) == 0 || (r.Previous != "" && !c.cfg.Catalog.Has(r.Previous)) {
		return nil
	}
	contentOf := c.cfg.Catalog.BundlesReader(ctx)
	reverted, err := c.write(ctx, r, names, func(s *sites.Seat) (assignment.Assignment, bool, error) {
		return c.ledger.Revert(s, r, contentOf)
	})
	if err != nil {
		return fmt.Errorf("rollout %s: keep it from sites that are off: %w", r.Name, err)
	}
	if len(reverted) > 0 {
		c.Touch(slices.Collect(maps.Keys(reverted))...)
		c.cfg.Log.Info("sites that had not heard of what was halted will not", "rollout", r.Name, "sites", len(reverted))
	}
	return nil
}

// write asks decide about each named site and stores the assignments that it returns. Waiting for the lock may take as
// long as a push, and users can steer the rollout and edit sites meanwhile. So both are read again once the lock is
// held.
func (c *Controller) write(ctx context.Context, r *assignment.Rollout, names []string, decide func(*sites.Seat) (assignment.Assignment, bool, error)) (map[string]assignment.Assignment, error) {
	tx := c.cfg.Desired.Lock()
	defer tx.Unlock()
	stored, err := c.cfg.Store.Get(ctx, r.Name)
	if err != nil || !c.ledger.StillValid(r, stored, tx.RolledOut()) {
		return nil, err
	}
	only := make(map[string]bool, len(names))
	for _, name := range names {
		only[name] = true
	}
	assignments := make(map[string]assignment.Assignment, len(names))
	var errs []error
	err = c.cfg.Sites.VisitSeats(ctx, only, func(s *sites.Seat) {
		switch a, ok, err := decide(s); {
		case err != nil:
			errs = append(errs, err)
		case ok:
			assignments[s.Site] = a
		}
	})
	if err = errors.Join(append(errs, err)...); err != nil {
		return nil, err
	}
	return assignments, tx.Assign(ctx, assignments)
}

// start hands a queued rollout its apps. The lock keeps a push from drafting its own rollouts at the same time.
func (c *Controller) start(ctx context.Context, r *assignment.Rollout, started *assignment.Change) error {
	tx := c.cfg.Desired.Lock()
	defer tx.Unlock()
	defer c.Reload()
	for _, one := range []*assignment.Rollout{r, cmp.Or(c.ledger.CurrentRollout(r.Apps[0]), r)} {
		stored, err := c.cfg.Store.Get(ctx, one.Name)
		if err != nil || !c.ledger.StillValid(one, stored, tx.RolledOut()) {
			return err
		}
	}
	c.outdated = true
	return c.cfg.Store.WriteChange(ctx, r.Name, started)
}
