package ha

import (
	"context"
	"encoding/json"
	"fmt"
)

// CheckUpgraded fails while a live replica is older than 0.5. That replica could not take the lead after a release by
// this one. A nil Elector stands for a single hub.
func (e *Elector) CheckUpgraded(ctx context.Context) error {
	if e == nil {
		return nil
	}
	bodies, err := e.cfg.Sites.Objects(ctx, kindPeer)
	if err != nil {
		return fmt.Errorf("list the hub's replicas: %w", err)
	}
	for _, body := range bodies {
		var p peer
		err := json.Unmarshal(body, &p)
		if err == nil && p.ID != e.cfg.ID && !p.RolloutOwners {
			return fmt.Errorf("the hub replica at %s is older than 0.5: upgrade or stop it", p.URL)
		}
	}
	return nil
}
