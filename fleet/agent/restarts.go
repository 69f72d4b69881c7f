package agent

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/agent/preflight"
	"github.com/atollhq/atoll/fleet/agent/restarts"
)

// newRestarts returns nil for a site without a verdict.
func (a *Agent) newRestarts(epoch uint64) *restarts.Monitor {
	if a.cfg.Trade == nil {
		return nil
	}
	checker, err := preflight.New(a.cfg.Kube)
	if err != nil {
		a.log.Error("cannot tell whether pods could start again", "err", err)
		return nil
	}
	return restarts.New(restarts.Config{
		Scan: checker.Scan, KV: a.cfg.KV, Epoch: epoch, Releases: a.depot, Unit: a.cfg.Pace.Steady, Log: a.log,
	})
}

// RestartRisk says which running pods could not start again, for the site's verdict on any server. The text is empty
// if there are none, and without quorum.
func (a *Agent) RestartRisk(ctx context.Context) (text, remedy string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	risk, err := restarts.ReadRisk(ctx, a.cfg.KV)
	if err != nil {
		a.log.Debug("pods that could not start again not read", "err", err)
	}
	return risk.Text, risk.Remedy
}
