package probation_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/blame"
)

// release is how one version of an app behaves. Times are in seconds.
type release struct {
	bad        bool
	failsAfter int // since its pods have started
	schema     int // a release that starts raises its app's schema, with which older ones cannot sell
	startsIn   int
	down       bool // sales fail while the release starts
	strands    bool
	spoils     bool // its Job loads data with which nothing sells, until the Job of another release has run
	progress   wire.Progress
	data       bool // the app is a database
	// obstacle is met from 4 s after the activation. A container that is Exiting has runs with the kubelet's backoff.
	obstacle health.Obstacle
}

type app struct {
	role             probation.Role
	upgrades         bool // each activation restarts atoll
	releases         []release
	assigned, active int
	serving, schema  int
	activatedAt      int
	spoiled          bool
	withdrawn        bool  // by the worker, until the next activation
	earlier          []int // the versions that an undo leads back to, the oldest first
	undone           []int
}

// shop plays the activator, the worker and the trade check in fake time. Each app has another owner.
type shop struct {
	*testing.T
	probation.Observation
	judge   *probation.Judge
	kv      *recordstest.KV
	awaited probation.Awaited
	apps    map[string]*app

	now, failing   int // failing is how long no sale has worked
	outsideUntil   int
	readyAt        int // when the pods are ready again after a boot or a node's death
	unnoticed      int // how long the checks have failed
	flaky          func() bool
	probesSales    bool // the till's readiness probe fails while no sale works
	unsureUntil    int  // the deadline of a till that the worker has not seen ready since the election
	cause          string
	closed, traded int
	moves          []string
	movedAt        int
	story          []string
}

const tick = 2

func newShop(t *testing.T) *shop {
	s := &shop{T: t, kv: recordstest.NewKV(), apps: map[string]*app{}, cause: "CheckFailed"}
	for _, name := range []string{"board", "policy", "till"} {
		s.apps[name] = &app{releases: []release{{}}}
	}
	s.Times = blame.For(blame.Unit, 0)
	s.boot(0)
	s.live(60)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("\n" + strings.Join(s.story, "\n"))
		}
	})
	return s
}

func (s *shop) tell(format string, args ...any) {
	s.story = append(s.story, fmt.Sprintf("%5d ", s.now)+fmt.Sprintf(format, args...))
}

func (s *shop) boot(closedFor int) {
	s.tell("boot")
	s.kv.Writes = -1
	s.elect(0)
	s.outsideUntil, s.readyAt, s.failing, s.unnoticed = max(s.outsideUntil, s.now+closedFor), s.now+closedFor, 60, 60
}

func (s *shop) elect(uptime time.Duration) {
	s.unsureUntil = s.now + 300
	s.judge = probation.New(probation.Config{
		KV: s.kv, Times: s.Times, Uptime: uptime, Facts: s.facts, Restarts: s, Log: slog.New(slog.DiscardHandler),
	})
}

func (s *shop) outage(seconds int) {
	s.tell("outage of %d s", seconds)
	s.outsideUntil = max(s.outsideUntil, s.now+seconds)
}

func (s *shop) facts(name string, _ bool) probation.App {
	a := s.apps[name]
	if a.upgrades && s.now <= a.activatedAt+restartsAfter+tick { // the new worker has not read the bundle yet
		return probation.App{Phase: probation.Starting}
	}
	facts := s.progress(name)
	facts.Upgrades = a.upgrades
	for _, other := range s.apps {
		s.awaited.Note(s.starts(other), time.Now())
	}
	for _, start := range s.starts(a) {
		facts.Starts = append(facts.Starts, s.awaited.For(start))
	}
	return facts
}

func (s *shop) starts(a *app) []health.Start {
	r, age := a.releases[a.active], s.now-a.activatedAt
	if a.serving == a.active {
		return nil
	}
	start, began := health.Start{Data: r.data, Interrupts: r.down, Retry: 12 * time.Second}, 4
	switch {
	case age < 4:
	case r.obstacle != health.Exiting:
		start.Obstacle = r.obstacle
	case age < 16:
		start.Obstacle = health.Faltering
	default:
		start.Obstacle, began = health.Exiting, 16
		for pause := 20; began+pause <= age; pause *= 2 {
			began += pause
		}
	}
	start.Since = time.Now().Add(time.Duration(began-age) * time.Second)
	return []health.Start{start}
}

const restartsAfter = 6

// upgrade plays the operation that follows an activation of the app.
func (s *shop) upgrade(a *app) {
	s.Disturbed = s.now < a.activatedAt+2*restartsAfter
	if s.now == a.activatedAt+restartsAfter {
		s.elect(time.Hour)
		s.unsureUntil = 0
	}
}

func (s *shop) progress(name string) probation.App {
	a := s.apps[name]
	if a.withdrawn {
		return probation.App{Phase: probation.Withdrawn}
	}
	if a.serving != a.active {
		return probation.App{Phase: probation.Starting, Role: a.role, Interrupts: a.releases[a.active].down}
	}
	if name == "till" && s.probesSales && s.now < s.unsureUntil {
		return probation.App{Phase: probation.Starting, Role: a.role, Interrupts: true}
	}
	return probation.App{Phase: probation.Started, Role: a.role}
}

func (*shop) Before(context.Context, []string) error { return nil }

func (s *shop) Broken(_ context.Context, name string) (string, error) {
	if a := s.apps[name]; a.releases[a.active].strands {
		return "pods would not start again", nil
	}
	return "", nil
}

func version(name string, n int) *wire.App {
	return &wire.App{Name: name, Bundle: wire.Digest(fmt.Sprint(name, n)), Size: int64(n)}
}

// push returns false if the power has failed before the activation.
func (s *shop) push(name string, r release) bool {
	a := s.apps[name]
	a.releases = append(a.releases, r)
	was := a.assigned
	if !s.assign(name, len(a.releases)-1) {
		return false
	}
	a.earlier = append(a.earlier, was)
	return true
}

// undo is a person's undo or revert of an app's last push.
func (s *shop) undo(name string) {
	a := s.apps[name]
	was, n := a.assigned, a.earlier[len(a.earlier)-1]
	s.tell("undo %s%d", name, was)
	if a.active == n {
		a.assigned = n
	} else if !s.assign(name, n) {
		return
	}
	a.earlier, a.undone = a.earlier[:len(a.earlier)-1], append(a.undone, was)
}

func (s *shop) assign(name string, n int) bool {
	a := s.apps[name]
	err := s.judge.Begin(s.Context(), []probation.Change{{
		App: name, Before: version(name, a.active), After: version(name, n), Push: fmt.Sprint(name, n), Progress: a.releases[n].progress,
		Returns: n < a.active, Costly: a.upgrades,
	}})
	if err != nil {
		s.boot(40)
		return false
	}
	s.tell("push %s%d %+v", name, n, a.releases[n])
	a.assigned, a.active, a.activatedAt = n, n, s.now
	a.undone = slices.DeleteFunc(a.undone, func(undone int) bool { return undone == n })
	return true
}

func (s *shop) skipsJobs(name string) bool {
	p, err := records.ReadProbation(s.Context(), s.kv, name)
	if err != nil {
		s.Fatal(err)
	}
	return p != nil && p.Tentative && !p.RunsJobs
}

func (s *shop) sells() bool {
	sells := s.now > s.outsideUntil
	for name, a := range s.apps {
		next := a.releases[a.active]
		a.spoiled = next.spoils || (a.spoiled && s.skipsJobs(name))
		if s.now >= a.activatedAt+max(next.startsIn, 4) {
			a.serving, a.schema = a.active, max(a.schema, next.schema)
		}
		if a.withdrawn {
			a.serving = a.active - 1
		}
		r := a.releases[a.serving]
		worn := r.failsAfter > 0 && ((a.serving != a.active && s.failing > 0) || s.now > a.activatedAt+r.failsAfter)
		sells = sells && !a.spoiled && !r.bad && !worn && r.schema >= a.schema && (a.serving == a.active || !next.down)
	}
	return sells
}

func (s *shop) live(seconds int) {
	for end := s.now + seconds; s.now < end; {
		s.step(tick)
	}
}

func (s *shop) step(seconds int) {
	time.Sleep(time.Duration(seconds) * time.Second)
	s.now += seconds
	for _, a := range s.apps {
		if a.upgrades {
			s.upgrade(a)
		}
	}
	if s.sells() {
		s.failing, s.unsureUntil = 0, 0
	} else {
		s.failing, s.closed = s.failing+seconds, s.closed+seconds
	}
	s.unnoticed += seconds
	if s.failing == 0 && (s.flaky == nil || !s.flaky()) {
		s.unnoticed = 0
	}
	noticesAfter := 8
	if s.judge.Urgent() || s.Trade.State == wire.CannotTrade {
		noticesAfter = 2
	}
	s.Started = s.now > s.readyAt && s.cause == "CheckFailed"
	s.Ready = s.Started && (!s.probesSales || s.failing == 0)
	was := s.Trade.State
	s.Trade = wire.Trade{State: wire.CannotTrade, Cause: s.cause}
	if s.unnoticed < noticesAfter {
		s.Trade, s.traded = wire.Trade{State: wire.CanTrade}, s.traded+seconds
	}
	if was != s.Trade.State {
		s.tell("%s", s.Trade.State)
	}
	s.judge.Observe(s.Observation)
	active, assigned := map[string]wire.App{}, map[string]wire.App{}
	for name, a := range s.apps {
		active[name], assigned[name] = *version(name, a.active), *version(name, a.assigned)
	}
	moves, err := s.judge.Assess(s.Context(), active, assigned)
	if err != nil {
		s.boot(40)
	}
	for _, name := range slices.Sorted(maps.Keys(moves)) {
		s.apps[name].active, s.apps[name].activatedAt, s.apps[name].withdrawn = int(moves[name].Size), s.now, false
		s.moves, s.movedAt = append(s.moves, string(moves[name].Bundle)), s.now
		s.tell("activate %s", moves[name].Bundle)
		if slices.Contains(s.apps[name].undone, s.apps[name].active) {
			s.Errorf("%s was undone", moves[name].Bundle)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.apps)) {
		a := s.apps[name]
		if err == nil && a.active != a.assigned && !s.judge.Rejects(name, assigned[name].Key()) && !s.assign(name, a.assigned) {
			return
		}
	}
}

// outcome lists the apps that are not simply healthy.
func (s *shop) outcome() string {
	var all []string
	for name, p := range s.judge.Statuses() {
		word := "undecided"
		switch {
		case p.Failure != "" && !p.RolledBack:
			word = "degraded"
		case p.Unexplained:
			word = "unexplained"
		case p.RolledBack && !p.Tentative:
			word = "rolled back"
		}
		all = append(all, name+" "+word)
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}
