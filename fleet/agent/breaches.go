package agent

import (
	"context"
	"maps"
	"time"

	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/metrics"
)

// Breaches returns, by app, the metric rules that are breached, for the site's verdict on any server. A datastore
// without quorum gives none, and the verdict names that cause by itself.
func (a *Agent) Breaches(ctx context.Context) map[string][]string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	byApp, err := metrics.Breaches(ctx, a.cfg.KV)
	if err != nil {
		a.log.Debug("breaches of metric rules not read", "err", err)
	}
	if d := a.depot.Current(); d != nil && len(byApp) > 0 { // an older binary removes an app and leaves its record
		apps := depot.ByName(d)
		maps.DeleteFunc(byApp, func(app string, _ []string) bool { return apps[app].Name == "" })
	}
	return byApp
}
