package fleet_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// These helpers follow one app's change among those of other owners. They poll the hub's API, because the CLI would
// take CPU time from the nodes.

const stoppedTheTrade = "the site could not trade after this release"

// shopApp is an app as the hub shows it. Desired is the hub's assignment, and Wanted the one that the site reports on.
type shopApp struct {
	Name, Text, Wanted, Desired string
	State                       wire.State
}

func (a shopApp) is(state wire.State) bool { return a.State == state && a.Wanted == a.Desired }

func (a shopApp) String() string {
	return fmt.Sprintf("%s is %s (%.19s, assigned %.19s): %s", a.Name, a.State, a.Wanted, a.Desired, a.Text)
}

func (s *shop) appsAtHub() map[string]shopApp {
	s.t.Helper()
	var detail struct{ Apps []shopApp }
	noError(s.t, s.hubJSON("/ui/api/sites/"+shopName, &detail))
	apps := map[string]shopApp{}
	for _, a := range detail.Apps {
		apps[a.Name] = a
	}
	return apps
}

// appChange is one push of one app.
type appChange struct {
	work                  *worktree
	app, rollout, printed string
	commit                string
}

// pushApp returns when the hub has assigned the change, so that no later wait can be met by the release before.
func (s *shop) pushApp(w *worktree, app string, files map[string]string) appChange {
	s.t.Helper()
	before := s.appsAtHub()[app].Desired
	w.commit("Change "+app, files)
	c := appChange{work: w, app: app, printed: w.git("push", "hub", "main")}
	c.commit = strings.TrimSpace(w.git("rev-parse", "HEAD"))
	release := w.released(c.printed)
	eventually(s.t, time.Minute, "the assignment of "+app+" in "+release, func() error {
		var all api.RolloutList
		err := s.hubJSON("/apis/"+api.GroupVersion.String()+"/rollouts", &all)
		for _, r := range all.Items {
			if r.Spec.Release == release && slices.Contains(r.Spec.Apps, app) && s.appsAtHub()[app].Desired != before {
				c.rollout = r.Name
				return nil
			}
		}
		return errors.Join(err, errors.New(c.printed))
	})
	s.logf("%s changes %s", c.rollout, app)
	return c
}

func (s *shop) revertApp(c appChange) {
	s.t.Helper()
	c.work.git("revert", "--no-commit", c.commit)
	s.pushApp(c.work, c.app, nil)
	eventually(s.t, 4*time.Minute, c.app+" being healthy or, if it was new, gone", func() error {
		a, listed := s.appsAtHub()[c.app]
		if listed && !a.is(wire.StateHealthy) {
			return errors.New(a.String())
		}
		return nil
	})
}

// awaitApp waits for a state of the app's assigned release. An unwanted rollback is final, and so fails at once.
func (s *shop) awaitApp(name string, state wire.State, pattern string) {
	s.t.Helper()
	text, last := regexp.MustCompile(pattern), shopApp{}
	eventually(s.t, 4*time.Minute, fmt.Sprintf("%s being %s with %q", name, state, pattern), func() error {
		a := s.appsAtHub()[name]
		if a != last {
			s.logf("%s", a)
		}
		last = a
		if a.is(state) && text.MatchString(a.Text) {
			return nil
		}
		if a.is(wire.StateRolledBack) {
			s.t.Fatalf("want %s with %q, but %s", state, pattern, a)
		}
		return errors.New(a.String())
	})
}

// awaitOutcome waits until a change's rollout is done or halted, and fails on the wrong one.
func (s *shop) awaitOutcome(c appChange, state string) {
	s.t.Helper()
	ended := func(st api.RolloutStatus) bool { return st.State == api.RolloutDone || st.State == api.RolloutHalted }
	st := s.awaitRollout(c.rollout, "done or halted", ended)
	if st.State != state {
		s.t.Fatalf("%s is %s, and not %s: %s", c.rollout, st.State, state, st.Message)
	}
}

func (s *shop) awaitPassed(changes ...appChange) {
	s.t.Helper()
	for _, c := range changes {
		s.awaitApp(c.app, wire.StateHealthy, "")
		s.awaitOutcome(c, api.RolloutDone)
	}
}

// awaitHalted waits until the site has rolled a change back for a reason, and the hub has halted the rollout.
func (s *shop) awaitHalted(c appChange, reason string) {
	s.t.Helper()
	s.awaitOutcome(c, api.RolloutHalted)
	s.awaitApp(c.app, wire.StateRolledBack, reason)
}

func (s *shop) wantUndecided(c appChange) {
	s.t.Helper()
	st := s.awaitRollout(c.rollout, "read", func(api.RolloutStatus) bool { return true })
	if st.State == api.RolloutDone || st.State == api.RolloutHalted {
		s.t.Errorf("%s is %s without evidence: %s", c.rollout, st.State, st.Message)
	}
}

// awaitSaleBy waits until a version of the till API acknowledges a sale that began after the call.
func (s *shop) awaitSaleBy(version string, within time.Duration) {
	s.t.Helper()
	called := time.Now()
	eventually(s.t, within, "a sale by till "+version, func() error {
		last, _ := s.sales.streak()
		if last.err != nil || last.version != version || last.began.Before(called) {
			return errors.Join(fmt.Errorf("the last answer was %q", last.version), last.err)
		}
		return nil
	})
}

// closure spans all outages since a time, of which there must be one.
func (s *shop) closure(since time.Time) (from, to time.Time) {
	s.t.Helper()
	outages := s.sales.outages(since)
	if len(outages) == 0 {
		s.t.Fatal("the release was rolled back although no sale had failed")
	}
	return outages[0].from, outages[len(outages)-1].to
}
