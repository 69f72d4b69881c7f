package agent

import (
	"context"

	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// SavedReleases is the part of a backup that holds the apps' releases.
func (a *Agent) SavedReleases(ctx context.Context) ([]transfer.AppReleases, error) {
	return exportReleases(ctx, a.cfg.KV, a.cfg.Identity)
}

// RestoreReleases is that step of a restore alone. The others would stop the apps of all tests, which share one cluster.
func (a *Agent) RestoreReleases(ctx context.Context, saved []transfer.AppReleases, rolledBack []wire.RolledBack) ([]string, error) {
	a.mu.Lock()
	r := &recovery{cfg: a.cfg, worker: a.worker, talk: a.talk}
	a.mu.Unlock()
	return r.restoreReleases(ctx, own, wire.Order{RolledBack: rolledBack}, saved)
}

// RecoveryProgress is what the site would report of an order to run its apps.
func (a *Agent) RecoveryProgress() wire.OrderProgress {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.worker.Progress()
}
