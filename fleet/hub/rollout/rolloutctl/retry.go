package rolloutctl

import (
	"context"
	"fmt"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// sendRetries asks sites to try the rollout's release again. Like write, it reads everything again under the lock.
func (c *Controller) sendRetries(ctx context.Context, r *assignment.Rollout, names []string) error {
	if len(names) == 0 {
		return nil
	}
	tx := c.cfg.Desired.Lock()
	defer tx.Unlock()
	defer c.Touch(names...)
	stored, err := c.cfg.Store.Get(ctx, r.Name)
	if err != nil || !c.ledger.StillValid(r, stored, tx.RolledOut()) {
		return err
	}
	only, changed := make(map[string]bool, len(names)), map[string]sites.Terms{}
	for _, name := range names {
		only[name] = true
	}
	err = c.cfg.Sites.VisitSeats(ctx, only, func(s *sites.Seat) {
		if terms, ok := c.ledger.RetryTerms(s, r, time.Now()); ok {
			changed[s.Site] = terms
		}
	})
	if err == nil {
		err = tx.SetTerms(ctx, changed)
	}
	if err != nil {
		return fmt.Errorf("rollout %s: ask sites to retry: %w", r.Name, err)
	}
	return nil
}
