package agent_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/agent/worker"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/checktest"
)

// workerRig runs a worker for one app, with the test in the place of the hub and the judge. A Job ends only when the
// test says so. So an app that becomes healthy by itself has started no Job.
type workerRig struct {
	*shop
	depot    *depot.Depot
	states   *report.States
	work     *worker.Worker
	stop     func()
	epoch    uint64
	closed   atomic.Bool
	assigned *wire.App // nil for a removal
	record   records.Probation
}

func newWorkerRig(t *testing.T) *workerRig {
	r := &workerRig{shop: openShop(t, 0), stop: func() {}}
	store, err := content.Open(t.TempDir())
	checktest.NoError(t, err)
	r.depot, err = depot.Open(t.TempDir(), store, agent.NewKV(r.api.etcd, r.prefix), slog.New(slog.DiscardHandler))
	checktest.NoError(t, err)
	r.powerCut()
	return r
}

// powerCut replaces the worker with one that has only the stored records.
func (r *workerRig) powerCut() {
	r.stop()
	r.epoch, r.states = r.epoch+1, report.NewStates()
	const tick = 100 * time.Millisecond
	work := worker.New(worker.Config{
		Kube: r.api.config, KV: r.depot.KV, Now: time.Now, Log: slog.New(slog.NewTextHandler(testLog{r.t}, nil)),
		Pace: pace.Intervals{Health: tick, Steady: tick, Probe: tick, Retry: tick, Report: tick, Verify: time.Hour},
	}, r.depot, r.states, r.epoch)
	work.Verdict = func() wire.Trade {
		if r.closed.Load() {
			return wire.Trade{State: wire.CannotTrade}
		}
		return wire.Trade{State: wire.CanTrade}
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { work.Run(ctx) })
	r.work, r.stop = work, func() { cancel(); wg.Wait() }
	r.t.Cleanup(r.stop)
}

func (r *workerRig) activate(app *wire.App) {
	before, now := r.depot.Current(), time.Now().UTC()
	document := func(app *wire.App) *wire.Desired {
		d := &wire.Desired{Site: r.name, Generation: 1, IssuedAt: now}
		if app != nil {
			d.Apps = []wire.App{*app}
		}
		return d
	}
	payload, err := json.Marshal(document(r.assigned))
	checktest.NoError(r.t, err)
	checktest.NoError(r.t, r.depot.AcceptPart(r.t.Context(), wire.Envelope{Payload: payload}, document(r.assigned), document(app)))
	r.work.Accepted(before)
}

func (r *workerRig) decide(failure string, tentative bool) {
	r.record.Failure, r.record.Tentative = failure, tentative
	checktest.NoError(r.t, r.record.Write(r.t.Context(), r.depot.KV, r.epoch))
}

// assign activates a release, or with nil the removal, as a suspect.
func (r *workerRig) assign(app *wire.App) {
	r.assigned, r.record = app, records.Probation{App: r.name, Key: records.KeyOf(app), Since: time.Now()}
	if before, runs := depot.ByName(r.depot.Current())[r.name]; runs {
		r.record.Before = &before
	}
	r.putBack()
}

func (r *workerRig) push(b wire.Bundle, more ...wire.Manifest) *wire.App {
	b.App, b.Objects = r.name, append(b.Objects, more...)
	data, digest, err := b.Encode()
	checktest.NoError(r.t, err)
	r.depot.Protect(digest)
	_, err = r.depot.Store.Put(data)
	checktest.NoError(r.t, err)
	r.assign(&wire.App{Name: b.App, Bundle: digest, Size: int64(len(data))})
	return r.assigned
}

func (r *workerRig) takeBack(to *wire.App) {
	r.record.Before = to
	r.decide("no sale", true)
	r.activate(to)
}

func (r *workerRig) putBack() {
	r.decide("", false)
	r.activate(r.assigned)
}

func (r *workerRig) lastResort() {
	r.record.RunsJobs = true
	r.decide("no sale", true)
}

func (r *workerRig) makeFinal() { r.decide("no sale", false) }

func (r *workerRig) facts() probation.App {
	return r.work.Facts(r.name, len(r.depot.Current().Apps) == 0)
}

func (r *workerRig) reaches(phase probation.Phase) {
	r.t.Helper()
	r.eventually(fmt.Sprint("phase ", phase), func() bool { return r.facts().Phase == phase })
}

func (r *workerRig) says(state wire.State, part string) {
	r.t.Helper()
	r.eventually(fmt.Sprintf("%s with %q", state, part), func() bool {
		st, _ := r.states.Of(r.name)
		return st.State == state && strings.Contains(st.Text, part)
	})
}

// serves waits until the app is healthy, or with "" gone, and checks the version of its settings.
func (r *workerRig) serves(version string) {
	r.t.Helper()
	r.reaches(probation.Started)
	if version != "" {
		r.says(wire.StateHealthy, "")
	}
	if got := r.version(); got != version {
		r.t.Fatalf("version %q runs, want %q", got, version)
	}
}
