package parent

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/internal/prose"
)

// The functions of this file, halts.go and order.go do no I/O and read no clock.

// turn is how far a region is with one of the parent's rollouts. Only a stop takes a turn back, so that a late site
// in an earlier region does not hold up a later one.
type turn int

const (
	begun turn = iota + 1
	passed
)

// verdict is how far the regions are with one of the parent's rollouts.
type verdict struct {
	state, message string
	waves          []api.WaveStatus // one for each group of regions with the same order
	wave           int              // the first that has not passed, or the last
	promotable     bool             // that wave waits for a region that cannot go on
	failedApps     []string         // that the regions' halts are about
}

// standing is how far one region is with one of the parent's rollouts.
type standing struct {
	state, text string
	counts      api.SiteCounts
	stuck       bool // only a repair or a promotion ends this state
}

// plan is the outcome of decide.
type plan struct {
	verdicts map[string]verdict
	holds    map[string]string // the reason, by rollout
}

// decide advances the active rollouts through the regions, which are sorted. It changes their Turns, which must not be
// shared. ownDone has the rollouts that the parent's own sites have finished.
func decide(all releases, regions []region, ownDone map[string]bool) plan {
	out := plan{verdicts: map[string]verdict{}, holds: map[string]string{}}
	var waves [][]*region
	for i := range regions {
		r := &regions[i]
		if !r.joined() {
			continue
		}
		if n := len(waves); n == 0 || waves[n-1][0].Order != r.Order {
			waves = append(waves, nil)
		}
		waves[len(waves)-1] = append(waves[len(waves)-1], r)
		out.addHalts(all, r)
		forgetTurns(all, r)
	}
	for _, o := range all.Active {
		_, halts := out.holds[o.Name]
		out.verdicts[o.Name] = advance(all, o, waves, ownDone[o.Name] || o.Approves(), halts || o.Policy.Stopped())
	}
	return out
}

// forgetTurns drops the turns that no order can depend on any more.
func forgetTurns(all releases, r *region) {
	own, kept := all.heldBy(r), map[string]turn{}
	for _, o := range all.Rollouts {
		t := r.Turns[o.Name]
		brings := func(app string) bool { return all.RolloutFor(own, app) == o }
		if t != 0 && (o.IsActive() || o.Spec.Release >= own || slices.ContainsFunc(o.ChangedApps(), brings)) {
			kept[o.Name] = t
		}
	}
	r.Turns = kept
}

// advance begins and passes turns, wave by wave. open means that all before the first wave is done.
func advance(all releases, o *assignment.Rollout, waves [][]*region, open, isStopped bool) verdict {
	v := verdict{state: api.RolloutDone, wave: max(len(waves)-1, 0)}
	for i, regions := range waves {
		var names []string
		var counts api.SiteCounts
		var awaited []standing
		for _, r := range regions {
			switch t := r.Turns[o.Name]; {
			case o.Spec.Undo != "": // a resume starts at the first region again
				delete(r.Turns, o.Name)
			case isStopped && t == passed, !isStopped && open && t == 0:
				r.Turns[o.Name] = begun
			}
			s := standingOf(all, o, r)
			v.failedApps = append(v.failedApps, failedAppsIn(all, o, r)...)
			promoted := s.stuck && o.Spec.Promote > ownWaves(&o.Spec)+i
			if r.Turns[o.Name] == begun && !isStopped && (s.state == api.RolloutDone || promoted) {
				r.Turns[o.Name] = passed
			}
			if names, counts = append(names, r.Name), sum(counts, s.counts); r.Turns[o.Name] != passed {
				awaited = append(awaited, s)
			}
		}
		v.waves = append(v.waves, api.WaveStatus{Name: prose.Pick(len(names), "region ", "regions ") + prose.Some(names, 3), SiteCounts: counts})
		if len(awaited) > 0 && v.state == api.RolloutDone {
			s := slices.MaxFunc(awaited, compareStandings)
			v.state, v.message, v.wave, v.promotable = s.state, s.text, i, s.stuck
			if v.state == api.RolloutDone { // its turn has not come
				v.state = api.RolloutRunning
			}
		}
		open = open && len(awaited) == 0
	}
	return v
}

// compareStandings orders by the need for a person, and then by size.
func compareStandings(a, b standing) int {
	rank := func(s standing) int {
		if s.stuck {
			return 10
		}
		return slices.Index([]string{api.RolloutDone, api.RolloutBaking, api.RolloutRunning, api.RolloutWaiting, api.RolloutAwaitingApproval}, s.state)
	}
	return cmp.Or(rank(a)-rank(b), failures(a.counts)-failures(b.counts), a.counts.Sites-b.counts.Sites)
}

func standingOf(all releases, o *assignment.Rollout, r *region) standing {
	s := standing{state: api.RolloutWaiting, counts: api.SiteCounts{Sites: r.sites, Waiting: r.sites}, stuck: true}
	release := o.Spec.Release
	has := all.heldBy(r) >= release || r.State.Release.Commit == all.commitOf(release)
	switch {
	case !r.live:
		s.counts.Waiting, s.counts.Unreachable = 0, r.sites
		s.text = cutOff(r.Name) + "; it goes on when the region is back, or when a person promotes it"
	case !has && r.State.Release.Name >= release:
		s.text = fmt.Sprintf("region %s has a release %s that this hub does not know; it follows from the next push", r.Name, r.State.Release.Name)
	case !has && r.State.Refused != "" && r.State.Refused == targetFor(all, r, all.heldBy(r)):
		s.text = fmt.Sprintf("region %s refuses %s: %s", r.Name, r.State.Refused, r.State.Refusal)
	case !has && o.Spec.Undo != "":
		return standing{state: api.RolloutRunning} // none of its sites has the release
	case !has || len(r.State.Rollouts) == 0:
		s.state, s.stuck, s.text = api.RolloutRunning, false, fmt.Sprintf("region %s fetches %s", r.Name, release)
	default:
		s = standing{state: api.RolloutDone} // unless the rollout changes something there
		scope := all.scope(o, o.Apps)
		for i := range r.State.Rollouts {
			if one := &r.State.Rollouts[i]; scope.Covers(one) || (one.CatchAll && one.Name == o.Name) {
				s = slices.MaxFunc([]standing{standingIn(r.Name, one), s}, compareStandings)
			}
		}
	}
	return s
}

func standingIn(region string, r *regionapi.Rollout) standing {
	s := standing{state: r.State, text: "region " + region + ": " + r.Message, counts: r.Counts}
	c := r.Counts
	switch {
	case r.StoppedBy == regionapi.ByParent:
		s.state = api.RolloutRunning
	case r.StoppedBy != "":
		s.state, s.stuck = api.RolloutWaiting, true
		s.text += fmt.Sprintf("; `atoll fleet rollout resume %s --region %s` lifts that", r.Name, region)
	case r.State == api.RolloutAwaitingApproval, r.State == api.RolloutWaiting:
		s.text += fmt.Sprintf(": `atoll fleet rollout promote %s --region %s`", r.Name, region)
	// Without a strategy a rollout is done as soon as it is assigned, which is no evidence for the next region.
	case r.State == api.RolloutDone && c.Waiting+c.Changing+c.Staging+c.Staged > 0:
		s.state = api.RolloutRunning
	case r.State == api.RolloutDone && r.FailedEverywhere:
		s.state, s.stuck = api.RolloutWaiting, true
		s.text = "region " + region + ": every site that tried the release has failed; push a fix, undo it, or promote it"
	case r.State != api.RolloutDone && r.State != api.RolloutBaking:
		s.state = api.RolloutRunning
	}
	return s
}

func failures(c api.SiteCounts) int { return c.Failed + c.RolledBack }

func sum(a, b api.SiteCounts) api.SiteCounts {
	return api.SiteCounts{
		Sites: a.Sites + b.Sites, Waiting: a.Waiting + b.Waiting, Changing: a.Changing + b.Changing, Healthy: a.Healthy + b.Healthy,
		RolledBack: a.RolledBack + b.RolledBack, Failed: a.Failed + b.Failed, Unreachable: a.Unreachable + b.Unreachable,
		Staging: a.Staging + b.Staging, Staged: a.Staged + b.Staged, Postponed: a.Postponed + b.Postponed,
	}
}
