package assignment

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
)

// retryingSite is a site that a user's request names.
type retryingSite struct {
	*Site
	name    string
	wave    int
	request int64
}

// retryResults counts the sites that were sent a request.
type retryResults struct{ trying, healthy, failed int }

func (n *retryResults) add(healthy, failed bool) {
	switch {
	case failed:
		n.failed++
	case healthy:
		n.healthy++
	default:
		n.trying++
	}
}

// stops applies the halt rule to a retry. All of these sites have failed once before, so the rule does not wait for
// minSites.
func (n retryResults) stops(halt rollout.Halt) bool {
	return n.failed > 0 && ((halt.Failures > 0 && n.failed >= halt.Failures) ||
		(halt.FailedPercent > 0 && n.failed*100 >= halt.FailedPercent*(n.trying+n.healthy+n.failed)))
}

// retrying lists the sites of the rollout's requests by wave. Sites without a wave belong to the last one.
func (all Sites) retrying(r *Rollout, i int) (list []retryingSite) {
	for name, at := range r.Spec.Retries {
		s := all[name]
		if s == nil || s.rollouts[i].retry == noRetry {
			continue
		}
		wave := len(r.Policy.Waves) - 1
		if own, member := r.Wave[name]; member {
			wave = min(own, wave)
		}
		list = append(list, retryingSite{s, name, wave, at.Unix()})
	}
	slices.SortFunc(list, func(a, b retryingSite) int { return cmp.Or(a.wave-b.wave, strings.Compare(a.name, b.name)) })
	return list
}

// planRetries adds to a step the sites whose turn to retry has come. Each request goes through the waves by itself.
func (all Sites) planRetries(r *Rollout, i int, step *Step, now time.Time) {
	if len(r.Spec.Retries) == 0 || step.Hold {
		return
	}
	list, failed := all.retrying(r, i), map[string]bool{}
	for _, name := range step.Failed {
		failed[name] = true
	}
	var total retryResults
	results := map[int64]retryResults{}
	for _, s := range list {
		if s.rollouts[i].retry != retryDue {
			n := results[s.request]
			n.add(s.Healthy(i), failed[s.name])
			total.add(s.Healthy(i), failed[s.name])
			results[s.request] = n
		}
	}
	openings, current := schedule.Openings{Now: now}, map[int64]int{} // the first unfinished wave of each request
	busy, waiting, stopped := step.Status.Totals.Changing+len(step.Assign), 0, 0
	for _, s := range list {
		due, windows := s.rollouts[i].retry == retryDue, s.rollouts[i].schedule
		awaited := s.reachable && (r.hurriesRetries() || (s.hold == nil && openings.OpensWithin(windows, rollout.LongestWait)))
		if _, found := current[s.request]; !found && awaited && (due || (!s.Healthy(i) && !failed[s.name])) {
			current[s.request] = s.wave
		}
		switch limit := r.Policy.Waves[s.wave].AtOnce; {
		case !due:
		case results[s.request].stops(r.Policy.Halt):
			stopped++
		case !awaited, s.wave > current[s.request]:
			waiting++
		case !r.hurriesRetries() && !openings.OpensWithin(windows, 0):
			waiting++
			step.Next = Earlier(step.Next, openings.Next(windows))
		case limit > 0 && busy >= limit && failed[s.name]:
			// A site that is still searching counts as changing, and occupies a slot already. Only a failed one needs a
			// free slot.
			waiting++
		default:
			step.Retry = append(step.Retry, s.name)
			busy++
			total.trying++
		}
	}
	step.RetryNote = total.text(waiting, stopped)
}

func (n retryResults) text(waiting, stopped int) string {
	var parts []string
	for _, one := range []struct {
		n    int
		what string
	}{
		{n.healthy, "healthy"}, {n.failed, "failed again"}, {n.trying, "trying"},
		{waiting, "waiting for a turn, a window or a connection"}, {stopped, "stopped by the halt rule"},
	} {
		if one.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", one.n, one.what))
		}
	}
	return strings.Join(parts, ", ")
}
