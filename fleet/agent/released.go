package agent

import (
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/records"
)

// Released returns the apps that a release has changed recently, for the remedies of the verdict on any server.
func (a *Agent) Released(ctx context.Context) []string {
	var apps []string
	if desired := a.depot.Current(); desired != nil {
		for name := range depot.ByName(desired) {
			apps = append(apps, name)
		}
	}
	// The judge acts on the verdict within seconds, and must not wait for a remedy.
	ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	apps, err := records.RecentlyChanged(ctx, a.cfg.KV, apps, time.Now())
	if err != nil {
		a.log.Debug("recent releases were not read", "err", err)
	}
	slices.Sort(apps)
	return apps
}
