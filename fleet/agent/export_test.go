package agent

import (
	"context"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// SavedReleases is the part of a backup that holds the apps' releases.
func (a *Agent) SavedReleases(ctx context.Context, namespace string) ([]transfer.AppReleases, error) {
	a.mu.Lock()
	c := a.worker.Cluster().Client
	a.mu.Unlock()
	return exportApps(ctx, client.NewNamespacedClient(c, namespace), transfer.Scope{}, a.cfg.KV, a.cfg.Identity)
}

// RestoreReleases is that step of a restore alone. The others would stop the apps of all tests, which share one cluster.
func (a *Agent) RestoreReleases(ctx context.Context, saved []transfer.AppReleases, rolledBack []wire.RolledBack, claims records.Restored) ([]string, error) {
	a.mu.Lock()
	r := &recovery{cfg: a.cfg, worker: a.worker, talk: a.talk}
	a.mu.Unlock()
	return r.restoreReleases(ctx, own, wire.Order{RolledBack: rolledBack}, saved, claims)
}

// RecoveryProgress is what the site would report of an order to run its apps.
func (a *Agent) RecoveryProgress() wire.OrderProgress {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.worker.Progress()
}
