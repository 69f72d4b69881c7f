package rollout_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// shop is the truth about a site; told, reachable and said are what the hub can see of it.
type shop struct {
	rollout.Site
	good     bool // for it the release is
	begun    time.Time
	settles  time.Duration
	changing bool
	unheard  bool // it was off when it was told, and begins when it comes
	tried    bool // the release was applied here
}

// world is a small fleet with one rollout, a hub that is killed now and then, and a person.
type world struct {
	rnd    *rand.Rand
	now    time.Time
	policy rollout.Policy
	noted  rollout.Status // what is in the object
	shops  []*shop
	halted bool // the content, until a person resumes it, whatever is pushed besides
	log    []string
}

func newWorld(seed uint64) *world {
	rnd := rand.New(rand.NewPCG(seed, 1))
	w := &world{rnd: rnd, now: noon}
	w.policy = rollout.Policy{Deadline: time.Duration(1+rnd.IntN(10)) * time.Minute, Grace: time.Duration(rnd.IntN(3)) * time.Minute}
	for range 1 + rnd.IntN(4) {
		w.policy.Waves = append(w.policy.Waves, rollout.Wave{AtOnce: rnd.IntN(6), Bake: time.Duration(rnd.IntN(3)) * 5 * time.Minute, Approval: rnd.IntN(5) == 0})
	}
	if rnd.IntN(4) > 0 {
		w.policy.Halt = rollout.Halt{FailedPercent: 5 + rnd.IntN(50), MinSites: rnd.IntN(8)}
	} else {
		w.policy.Halt = rollout.Halt{Failures: 1 + rnd.IntN(4)}
	}
	bad := []float64{0, 0, 0.05, 0.3, 1}[rnd.IntN(5)]
	for range 1 + rnd.IntN(40) {
		s := &shop{good: rnd.Float64() >= bad}
		s.Wave, s.Reachable, s.Since = rnd.IntN(len(w.policy.Waves)), rnd.IntN(5) > 0, noon.Add(-time.Duration(rnd.IntN(7200))*time.Second)
		if rnd.IntN(10) == 0 {
			s.Wave = rollout.Later
		}
		s.Held = rnd.IntN(30) == 0
		w.shops = append(w.shops, s)
	}
	return w
}

// pass lets time go by: lines are cut and mended, sites settle by themselves, cut off or not.
func (w *world) pass(d time.Duration, quiet bool) {
	w.now = w.now.Add(d)
	for _, s := range w.shops {
		if !quiet && w.rnd.IntN(20) == 0 {
			s.Reachable, s.Since = !s.Reachable, w.now
		}
		if s.Reachable && s.unheard {
			w.begin(s)
		}
		if s.changing && w.now.Sub(s.begun) >= s.settles {
			s.changing = false
		}
		if s.Reachable {
			s.Busy = s.Busy && s.changing
		}
		if s.Reachable && s.Told && !s.changing { // it says so only when it can
			if s.Verdict = rollout.Healthy; !s.good && !w.policy.Undo {
				s.Verdict = rollout.RolledBack
			}
		}
	}
}

func (w *world) begin(s *shop) {
	s.unheard, s.changing, s.begun, s.tried = false, true, w.now, s.tried || s.Told && !w.policy.Undo
}

func (w *world) changing() (n int) {
	for _, s := range w.shops {
		if s.changing {
			n++
		}
	}
	return n
}

// look is one look of the hub, which may be killed after each of its steps.
func (w *world) look(t *testing.T, seed uint64) rollout.Actions {
	t.Helper()
	sites := make([]rollout.Site, len(w.shops))
	failures := 0
	for i, s := range w.shops {
		sites[i] = s.Site
		if !s.Held && s.tried && !s.good {
			failures++
		}
	}
	decided := w.policy
	act := rollout.Plan(decided, w.noted, sites, w.now)
	w.log = append(w.log, fmt.Sprintf("%s %s told %d: %s", w.now.Format(time.TimeOnly), act.Status.State, len(act.Tell), act.Status.Message))
	fail := func(format string, args ...any) {
		t.Helper()
		t.Fatalf("seed %d: "+format+"\n%+v\n%v", append(append([]any{seed}, args...), w.policy, w.log[max(0, len(w.log)-12):])...)
	}
	if act.Status.Wave < w.noted.Wave {
		fail("it went back to wave %d from %d", act.Status.Wave, w.noted.Wave)
	}
	if !w.policy.Undo && act.Status.Failures > failures {
		fail("%d failures, of which there are %d: one that cannot be reached was counted", act.Status.Failures, failures)
	}
	stopped := act.Status.State == rollout.Halted || act.Status.State == rollout.Held || act.Status.State == rollout.Superseded
	if stopped && len(act.Tell) > 0 {
		fail("%d sites are told a release that is %s", len(act.Tell), act.Status.State)
	}
	for passed := w.noted.Wave; passed < act.Status.Wave; passed++ {
		if w.policy.Promote <= passed && w.silent(passed) {
			fail("wave %d passes, and all who could say how the release does are gone", passed)
		}
	}
	if act.Status.State == rollout.Done && w.noted.State != rollout.Done {
		for i, s := range w.shops {
			if s.Wave >= 0 && s.Reachable && !s.Held && (!s.Told || s.Verdict == rollout.Changing && w.now.Sub(s.ToldAt) < w.policy.Deadline) {
				fail("it is done, and judged no more, while site %d of wave %d is to change", i, s.Wave)
			}
		}
	}
	killed := w.rnd.IntN(8)
	if act.Hold && killed != 0 {
		w.policy.Hold, w.halted = true, true
	}
	if killed > 1 {
		w.noted = act.Status
	}
	if killed <= 1 {
		return act
	}
	// To tell sites has to wait for a push now and then, and people do not wait for that.
	if w.rnd.IntN(20) == 0 && !w.policy.Undo {
		w.policy.Hold = true
	}
	if !decided.Same(w.policy) {
		return act
	}
	limit, before := w.policy.Waves[act.Status.Wave].AtOnce, w.changing()
	for n, i := range act.Tell {
		if killed == 2 && n > len(act.Tell)/2 {
			break
		}
		s := w.shops[i]
		if s.Told || s.Held {
			fail("site %d is told again, or held", i)
		}
		if (w.policy.Hold || w.halted) && !w.policy.Undo {
			fail("site %d is told what is held or was halted", i)
		}
		if s.Wave == rollout.Later && act.Status.State != rollout.Done && act.Status.State != rollout.Undone {
			fail("a site that came later gets what is not approved")
		}
		if s.Wave > act.Status.Wave && !w.policy.Undo {
			fail("site of wave %d in wave %d", s.Wave, act.Status.Wave)
		}
		s.Told, s.ToldAt, s.Given, s.Busy, s.Verdict = true, w.now, w.now, false, rollout.Changing
		s.settles, s.unheard = time.Duration(w.rnd.Int64N(int64(w.policy.Deadline))), !s.Reachable
		if s.Reachable {
			w.begin(s)
		}
	}
	if n := w.changing(); len(act.Tell) > 0 && limit > 0 && n > max(limit, before) && !w.policy.Undo {
		fail("%d sites change at a time, %d may", n, limit)
	}
	return act
}

// silent tells whether sites of a wave went away since they got the release, and no site that got it is there.
func (w *world) silent(wave int) bool {
	gone := false
	for _, s := range w.shops {
		if !s.Told || s.Held || s.Wave == rollout.Later {
			continue
		}
		if s.Reachable {
			return false
		}
		gone = gone || s.Wave == wave && !s.Since.Before(s.Given)
	}
	return gone
}

// Thousands of fleets, with lines that are cut and a hub that is killed: what package rollout promises holds in all of them.
func TestFleets(t *testing.T) {
	fleets := uint64(4000)
	if testing.Short() {
		fleets = 400
	}
	ends := map[rollout.State]int{}
	for seed := range fleets {
		w := newWorld(seed)
		for range 40 {
			w.pass(time.Duration(1+w.rnd.IntN(120))*time.Second, false)
			act := w.look(t, seed)
			w.person(act.Status)
		}
		ends[w.finish(t, seed)]++
	}
	t.Logf("%v", ends)
	for _, s := range []rollout.State{rollout.Done, rollout.Undone} {
		if ends[s] == 0 {
			t.Errorf("no fleet ended %s", s)
		}
	}
}

// person holds, resumes and approves now and then.
func (w *world) person(st rollout.Status) {
	switch {
	case w.rnd.IntN(30) == 0 && st.State == rollout.Running:
		w.policy.Hold = true
	case st.State == rollout.Held && w.rnd.IntN(4) == 0:
		w.resume()
	case st.State == rollout.AwaitingApproval && w.rnd.IntN(4) == 0, st.State == rollout.Running && w.rnd.IntN(30) == 0:
		w.policy.Promote = st.Wave + 1
	case w.rnd.IntN(40) == 0 && !w.policy.Undo:
		w.fix()
	case st.State == rollout.Halted && w.rnd.IntN(40) == 0 && w.noted.State == rollout.Halted:
		w.resume()
	case st.State == rollout.Halted && w.rnd.IntN(20) == 0 && w.noted.State == rollout.Halted:
		w.push()
	}
}

func (w *world) resume() { w.policy.Hold, w.halted = false, false }

// push is of something else: a rollout of another release brings the same content, to those who have gone back from it too.
func (w *world) push() {
	w.policy.Hold, w.policy.Promote, w.noted = w.policy.Stopped(), 0, rollout.Status{}
	for _, s := range w.shops {
		if s.Told && !s.changing && s.Verdict != rollout.Healthy {
			s.Told, s.Verdict = false, rollout.Changing
		}
	}
}

// fix is a push of something new, whatever sites are doing.
func (w *world) fix() {
	w.policy.Hold, w.halted, w.policy.Promote, w.noted = false, false, 0, rollout.Status{}
	for _, s := range w.shops {
		s.Busy = s.Busy || s.Told && (s.changing || s.unheard)
		s.Told, s.Given, s.tried, s.Verdict = false, time.Time{}, false, rollout.Changing
	}
}

// finish brings most sites back, and all others the next morning, and looks where it ends: done, or halted and then undone by a person.
func (w *world) finish(t *testing.T, seed uint64) rollout.State {
	t.Helper()
	if w.noted.State == rollout.Held {
		w.resume()
	}
	for _, s := range w.shops {
		if !s.Reachable && w.rnd.IntN(4) > 0 {
			s.Reachable, s.Since = true, w.now
		}
	}
	opened := false
	for range 400 {
		w.pass(90*time.Second, true)
		act := w.look(t, seed)
		switch act.Status.State {
		case rollout.AwaitingApproval, rollout.Waiting:
			w.policy.Promote = act.Status.Wave + 1
		case rollout.Held, rollout.Done: // which can be held too, for those who come later
			w.resume()
		case rollout.Halted:
			if w.policy.Hold && w.noted.State == rollout.Halted {
				w.undo()
			}
		}
		if !w.settled() {
			continue
		}
		if opened {
			return w.noted.State
		}
		opened, w.now = true, w.now.Add(12*time.Hour)
		for _, s := range w.shops {
			if !s.Reachable {
				s.Reachable, s.Since = true, w.now
			}
		}
	}
	t.Fatalf("seed %d: it does not end: %+v\n%v", seed, w.policy, w.log[max(0, len(w.log)-12):])
	return ""
}

func (w *world) undo() {
	w.policy.Undo = true
	for _, s := range w.shops {
		s.Told = !s.Told // the release that counts is the one before
		s.Verdict, s.changing, s.unheard = rollout.Changing, false, false
	}
}

// settled tells whether every site that can be reached runs what is approved.
func (w *world) settled() bool {
	if w.noted.State != rollout.Done && w.noted.State != rollout.Undone {
		return nobody(w.shops) // with nobody to answer, nothing is approved
	}
	for _, s := range w.shops {
		if s.Reachable && !s.Held && (!s.Told || s.changing) {
			return false
		}
	}
	return true
}

// nobody tells whether no site of the waves can be reached. Those that came later wait for what is approved.
func nobody(shops []*shop) bool {
	for _, s := range shops {
		if s.Reachable && !s.Held && s.Wave != rollout.Later {
			return false
		}
	}
	return true
}
