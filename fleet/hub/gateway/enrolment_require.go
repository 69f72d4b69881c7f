package gateway

import (
	"context"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/hub/release/residency"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
)

// checkTokenLabels treats a token's labels as a label edit when the token replaces the nodes of an existing site.
func (g *Gateway) checkTokenLabels(ctx context.Context, name string, ofToken map[string]string) error {
	site, exists := g.cfg.Sites.Remembered(name)
	if !exists {
		return nil
	}
	err := residency.CheckLabels(ctx, g.cfg.Sites, site, labels.Merge(site.Labels, ofToken))
	if breach, ok := errors.AsType[*residency.Breach](err); ok {
		return remedy.Wrap(fmt.Errorf("%w for site %s, because of its labels: %w", enrol.ErrToken, name, breach), "create a token without those labels")
	}
	return err
}
