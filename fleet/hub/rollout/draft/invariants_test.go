package draft_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Each seed tells the story of the app pos twice: in a quiet fleet, and in one where others push and steer all the time
// and the hub crashes.
//
//  1. The two fleets agree about pos at every step: states, times, failures and the content at each site.
//  2. A rollout's name and release never change, and its apps only shrink.
//  3. An app has one current rollout, and a rollout changes only its own apps.
//  4. Content passes an approval only by its own promotion, and stopped content reaches no further site.
//  5. Only a resume forgives failures, and failed attempts reuse their canaries.
//  6. With overlap: queue, a healthy change or its successor reaches all sites within two rollouts' time.
//  7. A restart changes no assignment: the hub of this world starts from its stored state after every write.
func TestInvariants(t *testing.T) {
	rare := []uint64{532, 652, 1650, 1687, 2382, 2399, 2521} // reach states that the first hundred do not
	seen := map[string]int{}
	for seed := range uint64(10_000) {
		if seed >= 100 && os.Getenv("ATOLL_SOAK") == "" && !slices.Contains(rare, seed) {
			continue
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			tellTwice(t, seed, seen)
			switch seed % 10 {
			case 0:
				keepPushing(t, seed, seen)
			case 1:
				keepFailing(t, seed, seen)
			}
		})
	}
	for _, what := range []string{"halt", "undo", "resume", "promote", "started", "expired", "restarted", "lifted"} {
		if seen[what] == 0 {
			t.Errorf("no seed reached %s", what)
		}
	}
	t.Log(seen)
}

// chain is a world with more apps. menu and board have the fleet's strategy, and coupons is a team's.
type chain struct {
	*world
	noise   *rand.Rand // nil in a quiet fleet
	changes []string   // the rollouts of pos, oldest first
	known   map[string]*assignment.Rollout
}

func newChain(t *testing.T, seed uint64, seen map[string]int, busy bool) *chain {
	w := newWorld(t, seed, time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC), seen)
	w.head.versions["board"], w.head.versions["coupons"], w.fixedDraw = 1, 1, true
	w.head.fleetStrategy = []string{"", "strategy: {waves: [{count: 1, bake: 4m}], halt: {failures: 1}}\n",
		"strategy: {waves: [{count: 2, approval: true}], atOnce: 3, halt: {failures: 2}}\n"}[seed%3]
	for range 6 + seed%3 {
		w.addShop()
	}
	w.converge()
	c := &chain{world: w, known: map[string]*assignment.Rollout{}}
	if busy {
		c.noise = rand.New(rand.NewPCG(seed, 7))
	}
	return c
}

func tellTwice(t *testing.T, seed uint64, seen map[string]int) {
	quiet, busy := newChain(t, seed, seen, false), newChain(t, seed, seen, true)
	script := rand.New(rand.NewPCG(seed, 5))
	for step := range 25 {
		event, pick, wait := script.IntN(14), script.IntN(1000), time.Duration(30+script.IntN(300))*time.Second
		for _, c := range []*chain{quiet, busy} {
			c.head.queue = seed%4 == 3
			c.act(event, pick)
			c.settle()
			c.disturb()
			if c.noise != nil && seed%100 == 99 && step == 12 {
				for range assignment.KeepReleases + 5 {
					c.push("nothing")
				}
				c.settle()
			}
			c.pass(wait)
			c.settle()
		}
		if want, got := quiet.story(), busy.story(); got != want {
			busy.fail("pos depends on the others:\n%s\nand in the quiet fleet:\n%s", got, want)
		}
	}
}

// act is one event in the story of pos.
func (c *chain) act(event, pick int) {
	switch s := c.shops[pick%len(c.shops)]; {
	case event < 2:
		c.head.versions["pos"]++
		c.pushPOS("a new pos")
	case event == 2 && pick%2 == 0:
		c.head.canaries = 3 - c.head.canaries
		for bundle := range c.canaryBudget {
			c.canaryBudget[bundle] += c.head.canaries + 1
		}
		c.push("other waves")
	case event < 5:
		c.setPhase(s, map[api.Phase]api.Phase{api.PhaseAway: api.PhaseConnected, api.PhaseConnected: api.PhaseAway}[s.Phase])
	case event == 5 && pick%3 == 0:
		c.addShop()
	case len(c.changes) > 0:
		c.steerRollout(c.currentRollout("pos"), pick)
	}
}

func (c *chain) pushPOS(what string) {
	c.newAttempt(what)
	c.changes = append(c.changes, c.ledger().Newest()+"-pos")
}

func (c *chain) currentRollout(app string) *assignment.Rollout {
	for _, r := range slices.Backward(c.ledger().Active) { // a queued rollout is newer than the current one
		if r.Covers(app) {
			return r
		}
	}
	c.fail("%s has no current rollout", app)
	return nil
}

func (c *chain) steerRollout(r *assignment.Rollout, pick int) {
	switch choice := pick % 8; {
	case r.Policy.Stopped() && choice < 3:
		c.resume(r)
	case r.Policy.Undo:
	case choice == 0:
		c.stopped(r, false)
		c.steer(r.Name, "ann", "hold", func(spec *api.RolloutSpec) { spec.Hold = true })
	case choice == 3 && r.Previous != "":
		c.stopped(r, false)
		c.steer(r.Name, "ann", "undo", func(spec *api.RolloutSpec) { spec.Undo = r.Previous })
		c.seen["undo"]++
	case r.Status.State == rollout.AwaitingApproval:
		c.promote(r)
		c.seen["promote"]++
	}
}

// disturb lets somebody else push or steer.
func (c *chain) disturb() {
	if c.noise == nil {
		return
	}
	switch app := []string{"menu", "board", "coupons"}[c.noise.IntN(3)]; c.noise.IntN(8) {
	case 0:
		c.push("nothing")
	case 1:
		c.head.versions["menu"]++
		c.head.versions["board"]++
		c.push("two apps")
	case 2, 3:
		c.head.versions[app]++
		c.push(app)
	default:
		c.steerRollout(c.currentRollout(app), c.noise.IntN(1000))
	}
	c.settle()
}

// settle runs the hub until it has nothing left to write.
func (c *chain) settle() {
	if c.noise != nil {
		c.reconcile(true)
	}
	for i, before := 0, -1; before != c.writes; i++ {
		if i == 20 {
			c.fail("the hub does not come to rest")
		}
		before = c.writes
		c.reconcile(false)
		c.answerWhileQueued()
	}
	c.checkRollouts()
}

// answerWhileQueued lets the sites that have staged pos accept their assignments at once. The hub gives such a site its
// turn only then, and a round trip that another app has caused must not count as a whole step.
func (c *chain) answerWhileQueued() {
	for _, s := range c.shops {
		staged := slices.ContainsFunc(s.States, func(st sites.AppState) bool { return st.App == "pos" && st.Wait == wire.WaitQueued })
		if staged && s.Terms.Gates["pos"].Activation == wire.ActivateQueued && s.Phase == api.PhaseConnected && s.Accepted < s.Generation {
			c.run(s, 0)
			c.writes++
		}
	}
}

func (c *chain) checkRollouts() {
	current := map[string]string{}
	for _, r := range c.ledger().Active {
		was := c.known[r.Name]
		c.known[r.Name] = new(*r)
		for app := range c.head.versions {
			if r.Covers(app) && was != nil && (!was.Covers(app) || was.Spec.Release != r.Spec.Release) {
				c.fail("%s has gained %s", r.Name, app)
			}
			if r.Covers(app) && !r.Queued() {
				if current[app] != "" {
					c.fail("%s and %s both have %s", current[app], r.Name, app)
				}
				current[app] = r.Name
			}
		}
		if was != nil && r.Status.Forgiven > was.Status.Forgiven && !c.resumed[r.Name] {
			c.fail("%s has forgiven failures, and nobody has resumed it", r.Name)
		}
	}
}

// story describes pos without the numbers of releases. An alert lasts as long as the state, its time and the wave.
func (c *chain) story() string {
	var text strings.Builder
	if len(c.changes) > 0 {
		for _, name := range []string{c.currentRollout("pos").Name, c.changes[len(c.changes)-1]} {
			st := c.object(name).Status
			fmt.Fprintf(&text, "change %d: %s since %v in wave %d, %d failures, %d forgiven\n",
				slices.Index(c.changes, name), st.State, st.Since, st.Wave, st.Failures, st.Forgiven)
		}
	}
	for _, s := range c.shops {
		text.WriteString(s.Site + " is assigned " + s.values["pos"] + " and runs " + s.running("pos") + "\n")
	}
	return text.String()
}

func (s *shop) running(app string) string {
	if i := slices.IndexFunc(s.agent.apps, func(a *shopApp) bool { return a.App == app }); i >= 0 {
		return s.agent.apps[i].active
	}
	return ""
}

// keepPushing pushes good versions faster than they bake.
func keepPushing(t *testing.T, seed uint64, seen map[string]int) {
	const oneRollout = 10 // minutes: three waves, a promotion and five minutes of baking
	c := newChain(t, seed, seen, true)
	c.head.queue = true
	var pushed []int // by minute, the release that had the newest pos
	for minute := range 4 * oneRollout {
		if minute == 0 || c.rnd.IntN(2) == 0 {
			c.head.versions["pos"] += 4
			c.pushPOS("a good pos")
		}
		pushed = append(pushed, c.born[fmt.Sprint(c.pos(), map[string]any(nil))])
		c.disturb()
		c.pass(time.Minute)
		c.settle()
		if r := c.currentRollout("pos"); r.Status.State == rollout.AwaitingApproval {
			c.promote(r)
		}
		for _, s := range c.shops {
			if minute >= 2*oneRollout && c.born[s.running("pos")] < pushed[minute-2*oneRollout] {
				c.fail("%s still runs %s in minute %d", s.Site, s.running("pos"), minute)
			}
		}
	}
}

// keepFailing pushes broken versions, and undoes some.
func keepFailing(t *testing.T, seed uint64, seen map[string]int) {
	c := newChain(t, seed, seen, true)
	c.fixedDraw = false
	hurt := map[string]bool{}
	for attempt := range 4 {
		c.head.versions["pos"] = 8 + 4*attempt
		c.pushPOS("a broken pos")
		for range 3 {
			c.disturb()
			c.pass(time.Minute)
		}
		for _, s := range c.shops {
			if strings.Contains(s.running("pos"), "broken") {
				hurt[s.Site] = true
			}
		}
		if c.rnd.IntN(3) == 0 {
			c.steerRollout(c.currentRollout("pos"), 3)
			c.disturb()
		}
	}
	if len(hurt) != c.head.canaries {
		c.fail("four attempts with %d canaries have hurt %v", c.head.canaries, slices.Sorted(maps.Keys(hurt)))
	}
}
