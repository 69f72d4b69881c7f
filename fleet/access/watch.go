package access

import (
	"context"
	"log/slog"

	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/controller"
)

// Follow keeps the rules at what the API says until ctx ends. It is ready when the grants were read once.
func (r *Rules) Follow(ctx context.Context, config *rest.Config, log *slog.Logger, ready func()) error {
	return controller.Follow[*api.Grant, *api.GrantList](ctx, config, log, ready, func(all []*api.Grant) {
		grants := make([]api.Grant, len(all))
		for i, g := range all {
			grants[i] = *g
		}
		if damaged := r.Set(grants); len(damaged) > 0 {
			log.Warn("grants with a role or a selector that cannot be read give nothing", "grants", damaged)
		}
	})
}
