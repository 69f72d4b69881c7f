package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/remedy"
)

// rolloutToSteer is rolloutNow that also takes RELEASE-APP, and says which rollout that is.
func rolloutToSteer(ctx context.Context, log io.Writer, h *hubclient.Client, name string) (*api.Rollout, []api.Rollout, error) {
	r, err := h.Rollout(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	if _, app := api.SplitRolloutName(name); r.Name != name {
		successor := r.Status.Replaced[app]
		if successor == name { // the rollout exists, and is hidden from this user
			return nil, nil, remedy.Wrap(fmt.Errorf("%s comes from a push of the platform", name), "ask the platform team to steer it")
		}
		if successor != "" {
			return nil, nil, remedy.Wrap(fmt.Errorf("%s is superseded by a newer release", name), "%s now belongs to %s", app, successor)
		}
		fmt.Fprintf(log, "%s is rollout %s, which has %s\n", name, r.Name, strings.Join(r.OwnApps(), ", "))
	}
	return rolloutNow(ctx, h, r.Name)
}
