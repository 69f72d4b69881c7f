package assignment

import (
	"cmp"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/blame"
)

const (
	// slowestCheck is the longest timeout that a trade check may have. The hub does not know a site's own.
	slowestCheck = 15 * time.Second
	// reportDelay lets a site that judges the release itself speak first.
	reportDelay = 10 * time.Second
)

// tradeAt judges a rollout by whether a site can trade. A site does that itself, and reports the result as the state
// of its apps. The hub's judgement is for outages that begin late in a bake.
func (l *Ledger) tradeAt(s *sites.Seat, r *Rollout) rollout.Trade {
	t := s.Trade
	if t == nil || t.Cause == wire.CauseNoApps {
		return rollout.Trade{}
	}
	given := r.GivenAt(s)
	// A rollout with verdict: ignore plans an outage. It stays active when it is finished, so it excuses only the
	// changes that came before it or within its deadline.
	planned := func(other *Rollout) bool {
		return other.Spec.IgnoreVerdict && !other.GivenAt(s).IsZero() &&
			(other.Number >= r.Number || other.GivenAt(s).Add(other.Policy.Deadline).After(given))
	}
	if given.IsZero() || slices.ContainsFunc(l.Active, planned) {
		return rollout.Trade{}
	}
	times, settled := blame.For(blame.Unit, slowestCheck), later(given, s.ActivatedAt)
	for _, st := range s.States {
		if r.Assesses(st.App) {
			settled = later(settled, st.Since)
		}
	}
	state := cmp.Or(t.LastState, t.State)
	switch {
	case state.Trades():
		return rollout.Trade{}
	case t.StoppedAt == nil || t.StoppedAt.Time.Before(given):
		return rollout.Trade{Closed: true}
	case t.Search != "" || !searchEndedAt(s).Before(t.StoppedAt.Time):
		// The site searches for the cause itself, or has done so, which is better evidence than the hub's guess.
		return rollout.Trade{Closed: true}
	}
	// A site that has just connected may have just booted.
	stopped, accident := t.StoppedAt.Time, s.Since
	blamed := t.State == wire.CannotTrade && blame.PointsAtRelease(t.Cause)
	// The trade may have stopped soon after another change arrived, when this one had long settled. Then the other one
	// is suspected.
	for _, other := range l.Active {
		if at := other.GivenAt(s); at.After(settled.Add(r.Policy.Deadline)) && !stopped.Before(at) && stopped.Before(at.Add(other.Policy.Deadline)) {
			blamed = false
		}
	}
	for _, node := range s.Nodes {
		if node.Since != nil && node.Since.After(stopped.Add(-times.Recovery)) {
			// The node's time comes from the site's clock, which may be far ahead. It is capped, or the decision could
			// be postponed for ever.
			accident = later(accident, Earlier(node.Since.Time, stopped.Add(r.Policy.Deadline)))
			blamed = blamed && node.Ready
		}
	}
	if !blamed {
		accident = stopped
	}
	until := later(later(stopped, settled).Add(times.Outage+reportDelay), accident.Add(times.Recovery))
	return rollout.Trade{UndecidedUntil: until, Closed: true, Blamed: blamed}
}

// searchAt returns the site's search, if that has a bearing on a rollout with progress p.
func searchAt(s *sites.Seat, r *Rollout, p *progress) wire.Search {
	if s.Trade == nil || (p.verdict == rollout.Healthy && (p.givenAt.IsZero() || r.Spec.IgnoreVerdict)) {
		return ""
	}
	return s.Trade.Search
}

// searchEndedAt returns when a site's last search ended, or the zero time.
func searchEndedAt(s *sites.Seat) time.Time {
	if s.Trade == nil {
		return time.Time{}
	}
	return fromTime(s.Trade.SearchEndedAt)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
