package assignment

import (
	"cmp"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// Failure is why a rollout has counted a site as failed. It is part of a stored format.
type Failure struct {
	Site    string         `json:"site"`
	App     string         `json:"app,omitempty"` // empty if no app reports anything wrong
	Outcome hubapi.Outcome `json:"outcome"`
	Message string         `json:"message"`
	At      time.Time      `json:"at"`
	Bundle  wire.Digest    `json:"bundle,omitempty"` // that failed
	Undo    bool           `json:"undo,omitempty"`
	// Before and After are images. They are stored, because bundles are collected sooner than rollouts.
	Before []string `json:"before,omitempty"`
	After  []string `json:"after,omitempty"`
}

// FailuresAt explains a site that the planner has counted as failed: by the apps that have failed, else by those that
// have not settled, else by the site's verdict. It returns nothing for a site that has recovered since.
func (r *Rollout) FailuresAt(s *sites.Seat, reported []wire.AppStatus, now time.Time) []Failure {
	var failed, late []Failure
	for _, st := range reported {
		failedBefore := !r.Policy.Undo && slices.Contains(r.KnownFailures[s.Site], st.Name)
		if !r.Assesses(st.Name) || st.Kept() || s.Unfit[st.Name] != "" || failedBefore {
			continue
		}
		var assigned wire.Digest // stays empty for a removal
		if i := slices.IndexFunc(s.Apps, func(a sites.ToldApp) bool { return a.App == st.Name }); i >= 0 {
			assigned = s.Apps[i].Bundle
		}
		f := Failure{Site: s.Site, App: st.Name, Outcome: hubapi.OutcomeFailed, Message: reasonIn(st), At: st.Since, Bundle: assigned, Undo: r.Policy.Undo}
		verdict := AppVerdict(sites.AppState{Bundle: st.Bundle, Wanted: st.Wanted, State: st.State}, st.Wanted == assigned)
		switch {
		case verdict == rollout.RolledBack:
			f.Outcome = hubapi.OutcomeRolledBack
		case verdict == rollout.Changing:
			if st.Wanted == assigned && st.Wait.Reason == "" {
				f.Outcome = hubapi.OutcomeTimedOut
				late = append(late, f)
			}
			continue
		case verdict == rollout.Healthy && st.Metrics().Compare(wire.MetricsUnreadable) < 0:
			continue
		}
		failed = append(failed, f)
	}
	site := Failure{Site: s.Site, Outcome: hubapi.OutcomeFailed, At: now.UTC().Truncate(time.Second), Undo: r.Policy.Undo}
	switch {
	case len(failed) > 0:
		return failed
	case len(late) > 0:
		return late
	case r.Verdict(s) != rollout.Healthy:
		site.Outcome, site.Message = hubapi.OutcomeTimedOut, "the site did not apply the release before the deadline"
	case s.Trade != nil && s.Trade.State == wire.CannotTrade:
		site.Message = "the site cannot trade after this release: " + s.Trade.Text
	default:
		return nil
	}
	return []Failure{site}
}

// reasonIn returns an app's status text without the part about its rollback. Sites that have rolled back and sites that
// have not then show the same cause, and are grouped together.
func reasonIn(st wire.AppStatus) string {
	text := statustext.Parse(st.WithoutWarning().Text)
	if st.Facts.Rollback.Happens() {
		text.Rollback = wire.NoRollback
	}
	return cmp.Or(text.Format(), "the app is "+string(st.State)+", and the site gives no reason")
}

// Healthy reports whether a site runs the active rollout with index i, and its apps are healthy.
func (s *Site) Healthy(i int) bool {
	return s != nil && s.rollouts[i].assigned && s.rollouts[i].verdict == rollout.Healthy
}
