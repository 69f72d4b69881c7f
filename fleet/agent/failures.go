package agent

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
)

// Failures returns why the site has rolled back apps that the hub still assigns, for the verdict on any server.
func (a *Agent) Failures(ctx context.Context) (reasons []string) {
	desired := a.depot.Current()
	if desired == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for name, app := range depot.ByName(desired) {
		trial, err := records.ReadTrial(ctx, a.cfg.KV, name)
		if err != nil {
			a.log.Debug("an app's failure was not read", "app", name, "err", err)
		} else if trial.Bad == app.Key() {
			reasons = append(reasons, trial.Reason)
		}
	}
	return reasons
}

// failureLog implements reach.SiteConfig.FailureLog.
func (a *Agent) failureLog(ctx context.Context, app string, bundle wire.Digest, at time.Time) (failurelog.Excerpt, error) {
	return records.FindFailureLog(ctx, a.cfg.KV, app, bundle, at)
}
