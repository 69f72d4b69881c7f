package fitness_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/failover/fitness"
)

const (
	ms = time.Millisecond
	// settled is when the monitors of a site have forgotten their start.
	settled = 3 * time.Minute
)

// fits is a fault that lasts for length at the beginning of each period. The zero value never occurs.
type fits struct{ length, period time.Duration }

func once(length time.Duration) fits { return fits{length, time.Hour} }

// ailment is what is wrong with a server once its site is sick.
type ailment struct {
	atollStops, runtimeStops, diskStops fits
	atollEnds, diskFails                fits
	busy, roundTrip                     time.Duration // each adds to an answer
}

// site has the servers a, b and c, which are only monitors. Their ailments begin at sickAt.
type site struct {
	sickAt   time.Time
	ailments map[string]ailment
	monitors map[string]*fitness.Monitor
	aside    atomic.Bool // c
}

// newSite returns when the ailments begin, which is phase after a question.
func newSite(t *testing.T, phase time.Duration, ailments map[string]ailment) *site {
	s := &site{sickAt: time.Now().Add(settled + phase), ailments: ailments, monitors: map[string]*fitness.Monitor{}}
	for _, name := range []string{"a", "b", "c"} {
		s.monitors[name] = s.newMonitor(name)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, m := range s.monitors {
		m.Started()
		running.Go(func() { _ = m.Run(t.Context(), func() {}) }) // returns nil
	}
	time.Sleep(time.Until(s.sickAt))
	return s
}

// left returns how long the present fit still lasts.
func (s *site) left(f fits) time.Duration {
	since := time.Since(s.sickAt)
	if f.period == 0 || since < 0 {
		return 0
	}
	return max(0, f.length-since%f.period)
}

func (s *site) newMonitor(name string) *fitness.Monitor {
	check := func(cause string, within time.Duration, stops, fails fits) []*fitness.Check {
		work := func(ctx context.Context) fitness.Trouble {
			retry.Sleep(ctx, ms+s.left(stops))
			if s.left(fails) > 0 {
				return fitness.Trouble{Cause: cause + " fails"}
			}
			return fitness.Trouble{}
		}
		return []*fitness.Check{{Work: work, Within: within, Late: fitness.Trouble{Cause: cause + " is slow"}}}
	}
	own := s.ailments[name]
	return fitness.NewMonitor(fitness.Config{
		Self: name, Quorum: func() bool { return true }, Suspicion: func() fitness.Trouble { return fitness.Trouble{} },
		Servers: func() []fitness.Server {
			return []fitness.Server{{Name: "a", Leads: true}, {Name: "b"}, {Name: "c", Aside: s.aside.Load()}}
		},
		Disks:    check("disk", fitness.Disk("").Within, own.diskStops, own.diskFails),
		Services: check("runtime", fitness.SlowService, own.runtimeStops, fits{}),
		Ask:      func(ctx context.Context, server string) (fitness.Answer, error) { return s.ask(ctx, name, server) },
		AskReplicator: func(context.Context, string, fitness.Order) (fitness.Statement, error) {
			return fitness.Statement{}, nil
		},
	})
}

func (s *site) ask(ctx context.Context, from, to string) (fitness.Answer, error) {
	a, b := s.ailments[from], s.ailments[to]
	if s.left(b.atollEnds) > 0 {
		return fitness.Answer{}, syscall.ECONNREFUSED
	}
	var answer fitness.Answer
	took := ms + max(s.left(a.atollStops), s.left(b.atollStops))
	if !time.Now().Before(s.sickAt) {
		answer.RoundTrip = a.roundTrip + b.roundTrip
		took += answer.RoundTrip + a.busy + b.busy
	}
	if !retry.Sleep(ctx, took) {
		return answer, ctx.Err()
	}
	answer.Report = s.monitors[to].Report()
	return answer, nil
}

// firstImpaired returns the first server that the leader finds Impaired within limit, or "".
func (s *site) firstImpaired(limit time.Duration) (string, fitness.Standing) {
	for time.Since(s.sickAt) <= limit {
		for name, standing := range s.monitors["a"].Standings() {
			if standing.Impaired {
				return name, standing
			}
		}
		time.Sleep(100 * ms)
	}
	return "", fitness.Standing{}
}

// inEachPhase runs a test with ailments that begin at different times between two checks.
func inEachPhase(t *testing.T, name string, ailments map[string]ailment, test func(*testing.T, *site)) {
	for phase := 5 * ms; phase < 2*time.Second; phase += 330 * ms {
		t.Run(fmt.Sprint(name, " at ", phase), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newSite(t, phase, ailments)) })
		})
	}
}

func TestFitsAddUp(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		ailment
		cause  string
		within time.Duration
	}{
		"a hung disk":                   {ailment{diskStops: once(time.Hour)}, "disk is slow", 11 * s},
		"a failed disk":                 {ailment{diskFails: once(time.Hour)}, "disk fails", 7500 * ms},
		"a disk that stops 3 s of 4":    {ailment{diskStops: fits{3 * s, 4 * s}}, "disk is slow", 15 * s},
		"a hung runtime":                {ailment{runtimeStops: once(time.Hour)}, "runtime is slow", 10 * s},
		"a runtime that stops 2.5 of 3": {ailment{runtimeStops: fits{2500 * ms, 3 * s}}, "runtime is slow", 14 * s},
		"a runtime that stops 1.8 of 2": {ailment{runtimeStops: fits{1800 * ms, 2 * s}}, "runtime is slow", 15 * s},
		"atoll that stops 1.1 s of 1.2": {ailment{atollStops: fits{1100 * ms, 1200 * ms}}, "answers too slowly", 15 * s},
		"atoll that stops 2.5 s of 3":   {ailment{atollStops: fits{2500 * ms, 3 * s}}, "answers", 13 * s},
		"atoll that stops 7 s of 8":     {ailment{atollStops: fits{7 * s, 8 * s}}, "answer", 13 * s},
		"atoll that ends every 15 s":    {ailment{atollEnds: fits{3 * s, 15 * s}}, "does not answer", 17 * s},
		"a link that gains 300 ms":      {ailment{roundTrip: 300 * ms}, "link is slow", 11 * s},
	} {
		inEachPhase(t, name, map[string]ailment{"c": c.ailment}, func(t *testing.T, site *site) {
			server, standing := site.firstImpaired(c.within)
			if server != "c" || !strings.Contains(standing.Trouble.Cause, c.cause) {
				t.Errorf("impaired is %q: %+v", server, standing)
			}
		})
	}
}

func TestShortOrCommonFitsImpairNobody(t *testing.T) {
	const s = time.Second
	everywhere := func(a ailment) map[string]ailment { return map[string]ailment{"a": a, "b": a, "c": a} }
	for name, ailments := range map[string]map[string]ailment{
		"a disk that stalls for 8 s":    {"c": {diskStops: once(8 * s)}},
		"a runtime that stalls for 8 s": {"c": {runtimeStops: once(8 * s)}},
		"atoll that stalls for 30 s":    {"c": {atollStops: once(30 * s)}},
		"one crash":                     {"c": {atollEnds: once(30 * s)}},
		"a disk that is full for 3 s":   {"c": {diskFails: once(3 * s)}},
		"a stall of 1 s every 10 s":     {"c": {diskStops: fits{s, 10 * s}}},
		"a busy server":                 {"c": {busy: 300 * ms}},
		"failed disks":                  everywhere(ailment{diskFails: once(time.Hour)}),
		"stuttering runtimes":           everywhere(ailment{runtimeStops: fits{2500 * ms, 3 * s}}),
		"slow links":                    everywhere(ailment{roundTrip: 150 * ms}),
	} {
		inEachPhase(t, name, ailments, func(t *testing.T, site *site) {
			server, standing := site.firstImpaired(150 * s)
			if server != "" {
				t.Errorf("after %s, %s is impaired: %+v", time.Since(site.sickAt), server, standing)
			}
		})
	}
}

func TestAReturnDoesNotShiftSharedTroubleToAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const s = time.Second
		shared := fits{40 * s, 90 * s}
		site := newSite(t, 0, map[string]ailment{"b": {runtimeStops: shared}, "c": {runtimeStops: once(40 * s)}})
		site.aside.Store(true)
		time.Sleep(80 * s)
		site.aside.Store(false)
		if server, standing := site.firstImpaired(95 * s); server != "" { // b has stalled again, for five seconds
			t.Errorf("%s is impaired: %+v", server, standing)
		}
	})
}
