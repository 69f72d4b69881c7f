package agent

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/agent/internal/probation"
	"github.com/atollhq/atoll/fleet/agent/internal/restarts"
	"github.com/atollhq/atoll/fleet/agent/internal/worker"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/blame"
)

// newJudge returns nil for a site without a verdict.
func (c Config) newJudge(work *worker.Worker, monitor *restarts.Monitor, epoch uint64, uptime time.Duration) *probation.Judge {
	if c.Trade == nil {
		return nil
	}
	cfg := probation.Config{
		KV: c.KV, Epoch: epoch, Times: c.probationTimes(), Facts: work.Facts, Failed: work.KeepTradeLogs, Log: c.Log,
		Uptime: uptime,
	}
	if monitor != nil {
		cfg.Restarts = monitor
	}
	return probation.New(cfg)
}

func (c Config) probationTimes() blame.Times {
	var timeout time.Duration
	if c.CheckTimeout != nil {
		timeout = c.CheckTimeout()
	}
	return blame.For(c.Pace.Steady, timeout)
}

// judgedTrade is Config.Trade, and shows each verdict to the judge as well.
func (t *talk) judgedTrade(work *worker.Worker) func(context.Context) wire.Trade {
	if t.judge == nil {
		return nil
	}
	return func(ctx context.Context) wire.Trade {
		o := probation.Observation{Trade: t.cfg.Trade(ctx), Times: t.cfg.probationTimes()}
		o.Down = append(t.boxes.Down(), work.ScaledDown()...)
		o.Disturbed = (t.cfg.Operations != nil && t.cfg.Operations.Disturbed() != "") || t.orders.WhyStopped() != ""
		undecided := t.judge.Observe(o)
		if undecided {
			t.activator.Wake()
		}
		return t.judge.Explain()
	}
}
