package draft_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/draft"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// checker states the rules in terms of content, without the concepts of the code under test.
type checker struct {
	stoppedContent map[string]bool // an app's bundle and values
	// canaryBudget is, by pos bundle, how many sites may have it until a user approves it.
	canaryBudget map[wire.Digest]int
	approved     map[wire.Digest]bool
	seen         map[string]int // how often each rule was put to the test

	// For checkActivation.
	rules      []hours
	inForce    *decisions
	born       map[string]int // the first release that had some content
	overridden map[string]bool
	zones      map[string]*time.Location
}

// contentOf lists what a release brings for a rollout's apps and the approved release before it did not.
func (w *world) contentOf(r *assignment.Rollout) (content []string) {
	for _, s := range w.shops[:2] { // one of each region
		for i, at := range w.releases[r.Spec.Release].appsAt(s) {
			before := w.releases[r.Change.Apps[at.App].Approved]
			if r.Covers(at.App) && (before == nil || !reflect.DeepEqual(before.appsAt(s)[i], at)) {
				content = append(content, fmt.Sprint(at.Digest, at.Variables))
			}
		}
	}
	return content
}

// stopped records a hold or an undo. A halt stops only the content that fails.
func (w *world) stopped(r *assignment.Rollout, halted bool) {
	for _, content := range w.contentOf(r) {
		if r.Previous == "" && int64(w.born[content]) < r.Number {
			continue // without an approved release to compare with, contentOf lists what other rollouts brought too
		}
		if !halted || strings.Contains(content, "broken") {
			w.stoppedContent[content] = true
		}
	}
}

func (w *world) checkPlan(plan *draft.Plan) {
	covered := map[string]bool{}
	for i, d := range plan.Drafts {
		if (d.Object("r").Name == "r") != (i == len(plan.Drafts)-1) {
			w.fail("the main rollout is not the last draft, or not the only one")
		}
		for _, app := range d.Apps {
			if covered[app] {
				w.fail("%s has two rollouts", app)
			}
			covered[app] = true
		}
		if d.Repeats != nil {
			w.seen["repeated"]++
		}
	}
}

func (w *world) checkAssignment(s *shop, before map[string]string) {
	if s.Suspend {
		w.fail("%s is suspended and gets new content", s.Site)
	}
	for app := range before {
		if s.values[app] == "" && slices.ContainsFunc(s.States, func(st sites.AppState) bool { return st.App == app }) {
			w.fail("%s loses %s, which no commit removed", s.Site, app)
		}
	}
	for app, content := range s.values {
		// Nothing came before the first release, so an undo returns to it even if it is stopped.
		if content != before[app] && w.stoppedContent[content] && !w.stepsBack(s, content) && (w.born[content] > 1 || before[app] == "") {
			w.fail("%s gets %s, which is stopped", s.Site, content)
		}
	}
	if w.large {
		return
	}
	holders := map[wire.Digest]int{}
	for _, other := range w.shops {
		for _, a := range other.Apps {
			if a.App == "pos" && !w.approved[a.Bundle] && !w.takenBack(other) {
				if holders[a.Bundle]++; holders[a.Bundle] > w.canaryBudget[a.Bundle] {
					w.fail("more than %d sites have %s without approval", w.canaryBudget[a.Bundle], a.Bundle)
				}
			}
		}
	}
}

// stepsBack reports whether an undo may return a site with a schedule or a hold to content that it has run.
func (w *world) stepsBack(s *shop, content string) bool {
	return (s.selectedBy(w.rules) || s.Hold != nil) && s.agent.hasRun(content) &&
		slices.ContainsFunc(w.ledger().Active, func(r *assignment.Rollout) bool { return r.Policy.Undo })
}

// takenBack reports whether a site has only staged pos, for a rollout that a newer one has replaced.
func (w *world) takenBack(s *shop) bool {
	_, gated := s.Terms.Gates["pos"]
	return gated && s.ReleaseOf("pos") < w.ledger().CurrentRollout("pos").Spec.Release
}

func (w *world) pos() wire.Digest { return bundle("pos", w.head.versions["pos"]) }

// newAttempt is a push after which pos draws its canaries again. A wave adds one site if it needs to.
func (w *world) newAttempt(what string) {
	w.canaryBudget[w.pos()] += w.head.canaries + 1
	w.push(what)
}

func (w *world) randomPush() {
	switch w.rnd.IntN(7) {
	case 0:
		w.head.versions["pos"]++
		w.newAttempt("a new pos")
	case 1: // new values are a new attempt, with the same bundle too
		w.head.southValue++
		maps.DeleteFunc(w.stoppedContent, func(content string, _ bool) bool { return strings.HasPrefix(content, string(w.pos())) })
		w.newAttempt("new values")
	case 2:
		w.head.canaries = 3 - w.head.canaries
		w.newAttempt("other waves")
	case 3:
		w.head.versions["menu"]++
		fallthrough
	default:
		w.push("nothing of pos")
	}
}

func (w *world) promote(r *assignment.Rollout) {
	if r.Covers("pos") {
		w.approved[bundle("pos", w.releases[r.Spec.Release].versions["pos"])] = true
	}
	w.steer(r.Name, "ann", "promote", func(spec *api.RolloutSpec) { spec.Promote = r.Status.Wave + 1 })
}

func (w *world) resume(r *assignment.Rollout) {
	for _, content := range w.contentOf(r) {
		delete(w.stoppedContent, content)
		delete(w.inForce.stopped, content) // a second stop counts only once the hub has passed that one on
	}
	w.steer(r.Name, "ann", "resume", func(spec *api.RolloutSpec) { spec.Hold, spec.Undo = false, "" })
	w.seen["resume"]++
	w.resumed[r.Name] = true
}

func (w *world) randomSteering() {
	active := w.ledger().Active
	r := active[w.rnd.IntN(len(active))]
	switch choice := w.rnd.IntN(7); {
	case r.Status.State == "":
	case r.Policy.Stopped() && choice < 2:
		w.resume(r)
	case r.Policy.Stopped():
	case choice == 0:
		w.stopped(r, false)
		w.steer(r.Name, "ann", "hold", func(spec *api.RolloutSpec) { spec.Hold = true })
	case choice == 1 && r.Previous != "":
		w.stopped(r, false)
		w.steer(r.Name, "ann", "undo", func(spec *api.RolloutSpec) { spec.Undo = r.Previous })
		w.seen["undo"]++
	case choice == 2 && w.windows != nil:
		w.steer(r.Name, "ann", "override", func(spec *api.RolloutSpec) { spec.Override = true })
	case r.Status.State == rollout.AwaitingApproval:
		w.promote(r)
	}
}

func (w *world) randomSiteEvent() {
	switch s := w.shops[w.rnd.IntN(len(w.shops))]; w.rnd.IntN(9) {
	case 0:
		w.addRandomShop()
	case 1:
		s.Suspend = !s.Suspend
	case 2:
		if s.agent.hold = nil; s.Hold == nil {
			s.agent.hold = &wire.Hold{Reason: "stocktaking"}
		}
	default:
		w.setPhase(s, map[api.Phase]api.Phase{api.PhaseAway: api.PhaseConnected, api.PhaseConnected: api.PhaseAway}[s.Phase])
	}
}

func (w *world) addRandomShop() {
	s := w.addShop()
	s.TimeZone = []string{"", "Europe/Berlin", "America/Chicago", "Asia/Kolkata"}[w.rnd.IntN(4)]
	s.agent.download = time.Duration(w.rnd.IntN(3)*w.rnd.IntN(20)) * time.Minute
}

// randomRules gives the north, the south or both a window, and perhaps a freeze for tomorrow.
func (w *world) randomRules() {
	from := w.rnd.IntN(24)
	rules := []hours{{region: []string{"", "north", "south"}[w.rnd.IntN(3)], from: from, to: (from + 4 + w.rnd.IntN(8)) % 24}}
	if w.rnd.IntN(3) == 0 {
		rules = append(rules, hours{frozen: w.now.AddDate(0, 0, 1).Format(time.DateOnly)})
	}
	w.setRules(rules...)
}

// converge pushes good versions to a fleet that is all connected, approves them, and expects every site to run them.
func (w *world) converge() {
	for _, s := range w.shops {
		s.Phase, s.Since, s.Suspend, s.agent.hold = api.PhaseConnected, w.now, false, nil
	}
	step := 2 * time.Minute
	if w.windows != nil {
		step = 20 * time.Minute
	}
	w.pass(time.Minute)
	w.pass(time.Minute)
	for app, version := range w.head.versions {
		w.head.versions[app] = version/4*4 + 5
	}
	w.newAttempt("good versions")
	for range 1000 {
		w.pass(step)
		w.reconcile(false)
		ledger := w.ledger()
		settled := true
		for _, r := range ledger.Active {
			if r.Status.State == rollout.AwaitingApproval {
				w.promote(r)
			}
			totals := w.object(r.Name).Status.Totals
			settled = settled && r.Status.State == rollout.Done && (totals.Healthy == len(w.shops) || r.IsEmpty())
		}
		if !settled {
			continue
		}
		if approved := ledger.Approved(); approved.Release != ledger.Newest() || len(approved.Overrides) > 0 {
			w.fail("%+v is approved, not %s", approved, ledger.Newest())
		}
		for _, s := range w.shops {
			for _, at := range w.head.appsAt(s) {
				content := fmt.Sprint(at.Digest, at.Variables)
				if !slices.ContainsFunc(s.agent.apps, func(app *shopApp) bool { return app.active == content && app.wanted == content }) {
					w.fail("the rollouts are done, and %s has %v", s.Site, s.values)
				}
			}
		}
		return
	}
	w.fail("the fleet does not converge")
}

// Random pushes, steering, outages and hub crashes run through assignment, draft and the planner. In every fleet:
//
//   - no site newly gets content that was held, undone or halted for failing, until a user resumes it;
//   - content that waits for approval stays within its canaries, whatever else is pushed;
//   - a suspended site gets nothing, and no site loses an app;
//   - each app has one rollout, and the same state gives the same decision;
//   - no site activates anything outside its windows or during its hold, except an override or content that it has run;
//   - a site that stages or waits never fails by a deadline;
//   - a good release reaches every site in the end.
func TestSimulation(t *testing.T) {
	fleets := uint64(150)
	if testing.Short() {
		fleets = 40
	}
	seen := map[string]int{}
	for seed := range fleets {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { simulate(t, seed, seen) })
	}
	for _, seed := range []uint64{186, 202, 722} { // in these, a site is still staging when its content is stopped
		t.Run(fmt.Sprint(seed), func(t *testing.T) { simulate(t, seed, seen) })
	}
	for _, what := range []string{
		"repeated", "restarted", "undo", "resume", "queued", "withheld", "activation in a window",
		"activation while cut off", "rollback outside a window", "override outside a window",
	} {
		if seen[what] == 0 {
			t.Errorf("the simulation never reached %s", what)
		}
	}
	t.Log(seen)
}

func simulate(t *testing.T, seed uint64, seen map[string]int) {
	w := newWorld(t, seed, time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC), seen)
	if seed%3 > 0 {
		w.head.fleetStrategy = "strategy: {waves: [{count: 2, bake: 4m}], atOnce: 4, halt: {failures: 2}}\n"
	}
	for range 8 + w.rnd.IntN(12) {
		w.addRandomShop()
	}

	w.converge()
	if seed%2 == 1 {
		w.randomRules()
	}
	for range 80 {
		switch n := w.rnd.IntN(10); {
		case n < 2:
			w.randomPush()
		case n < 5:
			w.randomSteering()
		case n < 7:
			w.randomSiteEvent()
		case w.windows != nil && w.rnd.IntN(10) == 0:
			w.randomRules()
		}
		w.reconcile(true)
		w.pass(time.Duration(1+w.rnd.IntN(150)) * time.Second)
		if w.windows != nil && w.rnd.IntN(3) == 0 {
			w.reconcile(true)
			w.pass(time.Duration(w.rnd.IntN(600)) * time.Minute)
		}
	}
	w.converge()
}
