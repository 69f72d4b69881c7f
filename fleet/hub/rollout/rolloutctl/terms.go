package rolloutctl

import (
	"context"
	"fmt"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// writeTerms brings the sites' schedules and gates up to date. It runs after the rollouts' steps, whose assignments
// carry terms of their own.
func (c *Controller) writeTerms(ctx context.Context) error {
	names := c.sites.Stale()
	if len(names) == 0 {
		return nil
	}
	tx := c.cfg.Desired.Lock()
	defer tx.Unlock()
	rolledOut, _ := assignment.ReleaseNumber(tx.RolledOut())
	if newest, _ := assignment.ReleaseNumber(c.ledger.Newest()); rolledOut > newest {
		return nil // a reload follows
	}
	only := make(map[string]bool, len(names))
	for _, name := range names {
		only[name] = true
	}
	changed := map[string]sites.Terms{}
	err := c.cfg.Sites.VisitSeats(ctx, only, func(s *sites.Seat) {
		if terms := c.ledger.Terms(s); !terms.Equal(s.Terms) {
			changed[s.Site] = terms
		}
	})
	if err == nil {
		err = tx.SetTerms(ctx, changed)
	}
	if err != nil {
		return fmt.Errorf("write when sites may activate: %w", err)
	}
	c.Touch(names...)
	return nil
}
