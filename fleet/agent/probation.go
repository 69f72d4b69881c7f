package agent

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/restarts"
	"github.com/atollhq/atoll/fleet/agent/worker"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/blame"
	"github.com/atollhq/atoll/internal/loop"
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

// uptime tells a boot from a restart of atoll, after which the pods still run.
func (a *Agent) uptime() time.Duration {
	if a.cfg.Uptime == nil {
		return time.Since(a.began)
	}
	uptime, err := a.cfg.Uptime()
	if err != nil {
		a.log.Warn("the start of atoll counts as a boot, because the machine's uptime is unknown", "err", err)
		return time.Since(a.began)
	}
	return uptime
}

// activated tells the worker of other active releases, and has their effect on sales looked at without delay.
func (t *talk) activated(work *worker.Worker) func(*wire.Desired) {
	return func(before *wire.Desired) {
		work.Accepted(before)
		pace.Poke(t.reassess)
	}
}

// awaitNextVerdict returns false if ctx ends first.
func (t *talk) awaitNextVerdict(ctx context.Context) bool {
	pause := t.cfg.Pace.Health
	if t.judge.Urgent() {
		pause = min(pause, time.Second/2)
	}
	return loop.WaitUntil(ctx, t.reassess, time.After(pause))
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
		if t.cfg.HurryChecks != nil && t.judge.Urgent() {
			t.cfg.HurryChecks()
		}
		o := probation.Observation{Trade: t.cfg.Trade(ctx), Times: t.cfg.probationTimes()}
		// The pods of a server that has just died look ready until its Node is marked.
		down := t.boxes.Down()
		unmarked := slices.DeleteFunc(strings.Fields(o.Trade.Silent), func(name string) bool { return slices.Contains(down, name) })
		o.Down, o.Ready = slices.Concat(down, unmarked, work.ScaledDown()), o.Trade.Ready && len(unmarked) == 0
		o.Started = o.Trade.Started && len(unmarked) == 0
		o.Disturbed = (t.cfg.Operations != nil && t.cfg.Operations.Disturbed() != "") || t.orders.WhyStopped() != ""
		undecided := t.judge.Observe(o)
		if undecided {
			t.activator.Wake()
		}
		verdict := t.judge.Explain()
		verdict.Ready, verdict.Started, verdict.Silent = false, false, "" // a change of these alone is no news for the hub
		return verdict
	}
}
