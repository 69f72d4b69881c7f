package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// kindRetired holds, for a site, the UIDs of the retired nodes that the audit trail has.
const kindRetired sites.Kind = "retired-nodes"

type auditedRetirements struct {
	UIDs []string `json:"uids"`
}

// auditRetired audits each retirement once, although every new leader of the site reports all of them. A crash
// repeats an event rather than losing it.
func (g *Gateway) auditRetired(ctx context.Context, site string, nodes []wire.RetiredNode) error {
	if len(nodes) == 0 {
		return nil
	}
	var before, now auditedRetirements
	body, err := g.cfg.Sites.Object(ctx, kindRetired, site)
	if err == nil {
		err = json.Unmarshal(body, &before)
	}
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return fmt.Errorf("read the retired nodes of site %s: %w", site, err)
	}
	for _, n := range nodes {
		if now.UIDs = append(now.UIDs, n.UID); !slices.Contains(before.UIDs, n.UID) {
			g.cfg.Audit("node.retire", "system:site:"+site, "site", site, "node", n.Name, "keys", n.Keys,
				"reason", n.Reason, "localUser", n.By, "retiredAt", n.At.UTC().Format(time.RFC3339))
		}
	}
	if slices.Equal(before.UIDs, now.UIDs) {
		return nil
	}
	return g.cfg.Sites.ChangeObject(ctx, kindRetired, site, func([]byte) ([]byte, error) { return json.Marshal(now) })
}
