package catalog

import (
	"context"
	"fmt"
)

// RefuseOlderHubs must precede the rollouts of a release. A hub before 0.5 would take them for the only ones, and send
// stopped content to all sites. Such a hub cannot open the database from then on, and a replica that is still running
// cannot load the index, without which it assigns nothing.
func (c *Catalog) RefuseOlderHubs(ctx context.Context, release string) error {
	err := c.cfg.Sites.RefuseOlderHubs(ctx)
	if err == nil {
		err = c.cfg.Sites.ChangeObject(ctx, kindIndex, release, func([]byte) ([]byte, error) { return fencedFormat.Marshal(c.Get(release)) })
	}
	if err != nil {
		return fmt.Errorf("mark the database for hubs of 0.5 and later: %w", err)
	}
	return nil
}
