package assignment

import (
	"errors"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// A user can ask sites that have rolled a release back to try it again. The request is recorded in three places.
// Admission lists the sites in the rollout's spec, so that a site which fails later is not affected. When a site's turn
// comes, the request is copied to the site's terms, where it stays as the record that it was sent. The site remembers
// the last request that it has carried out.

// The reasons why a site cannot retry a release.
var (
	ErrNotAssigned   = errors.New("is not assigned the apps of this rollout: see `atoll fleet why`, or add --region for a region's site")
	ErrTooOldToRetry = errors.New("needs atoll " + wire.OldestRelease + " or later for a retry: " + api.OutdatedRemedy)
	errNotEligible   = errors.New("is pinned, suspended or revoked, and follows no rollout")
	errNotRolledBack = errors.New("has not rolled this release back: see `atoll fleet why`")
)

// CheckRetry returns nil if a site has rolled the release back, or may have while offline. An offline site that was
// healthy counts only if the user has named that site. The error continues a sentence that begins with the site.
func (r *Rollout) CheckRetry(s *sites.Seat, named bool) error {
	has := slices.ContainsFunc(s.States, func(st sites.AppState) bool { return r.Covers(st.App) })
	unknown := s.Phase != api.PhaseConnected && !r.KeptBack(s) && (named || r.Verdict(s) != rollout.Healthy)
	switch {
	case !has, !r.AssignedIn(AssignmentOf(s)):
		return ErrNotAssigned
	case !Eligible(s):
		return errNotEligible
	case !r.acceptedBy(s), !unknown && !r.rolledBackAt(s):
		return errNotRolledBack
	case s.Outdated:
		return ErrTooOldToRetry
	}
	return nil
}

// rolledBackAt reports whether a site has taken one of the rollout's apps back. That includes an app whose earlier
// release is not healthy either, and one that the site has rolled back while it looks for the cause of an outage.
func (r *Rollout) rolledBackAt(s *sites.Seat) bool {
	return slices.ContainsFunc(s.States, func(st sites.AppState) bool {
		runsEarlier := st.Bundle != "" && st.Bundle != st.Wanted
		return r.Assesses(st.App) && (st.State == wire.StateRolledBack || st.TradeRollback || (st.State == wire.StateDegraded && runsEarlier))
	})
}

// retryStage is how far a site is with the rollout's request for that site.
type retryStage uint8

const (
	noRetry retryStage = iota
	retryDue
	retrySent
	retryAccepted
)

func (r *Rollout) retryAt(s *sites.Seat) (stage retryStage, sentAt time.Time) {
	requested, ok := r.Spec.Retries[s.Site]
	if !ok || s.Outdated || !Eligible(s) || Ahead(s) || !r.AssignedIn(AssignmentOf(s)) {
		return noRetry, time.Time{}
	}
	for _, app := range r.Apps {
		switch sent := s.Terms.Retries[app]; {
		case sent.RequestedAt != requested.Unix():
		case s.Accepted > sent.After:
			return retryAccepted, time.Unix(sent.SentAt, 0)
		default:
			return retrySent, time.Unix(sent.SentAt, 0)
		}
	}
	return retryDue, time.Time{}
}

// AwaitsRetry reports whether a user has asked for a retry at a site, and the site has yet to get the request.
func (r *Rollout) AwaitsRetry(s *sites.Seat) bool {
	stage, _ := r.retryAt(s)
	return stage == retryDue || stage == retrySent
}

// RetryTerms returns the terms that send a site the rollout's request. ok is false if none is due.
func (l *Ledger) RetryTerms(s *sites.Seat, r *Rollout, now time.Time) (t sites.Terms, ok bool) {
	if stage, _ := r.retryAt(s); stage != retryDue {
		return t, false
	}
	asked := *s
	asked.Terms.Retries = l.standingRetries(s)
	if asked.Terms.Retries == nil {
		asked.Terms.Retries = map[string]sites.Retry{}
	}
	// A site that has just reconnected may not have reported yet which apps it has rolled back, so the request names
	// all.
	for _, app := range r.Apps {
		asked.Terms.Retries[app] = sites.Retry{RequestedAt: r.Spec.Retries[s.Site].Unix(), SentAt: now.Unix(), After: s.Generation}
	}
	return l.currentTerms(&asked), true
}

// standingRetries copies the requests in a site's terms that neither a stop nor a newer change has ended.
func (l *Ledger) standingRetries(s *sites.Seat) (standing map[string]sites.Retry) {
	for app, sent := range s.Terms.Retries {
		r := l.CurrentRollout(app)
		if r == nil || r.Spec.Retries[s.Site].Time.IsZero() {
			continue
		}
		if standing == nil {
			standing = map[string]sites.Retry{}
		}
		standing[app] = sent
	}
	return standing
}

// hurriesRetries reports whether the rollout's retries skip windows, as its first attempt did.
func (r *Rollout) hurriesRetries() bool { return r.overrides() || r.Policy.Undo }

// hurryRetries opens the gates for the retries that skip the site's windows.
func (l *Ledger) hurryRetries(s *sites.Seat, t *sites.Terms) {
	for app := range t.Retries {
		_, gated := t.Gates[app]
		if state := stateOf(s, app).State; !gated && l.CurrentRollout(app).hurriesRetries() && state != "" && state != wire.StateHealthy {
			setGate(t, app, sites.Gate{Activation: wire.ActivateNow})
		}
	}
}

func (r *Rollout) sameRetries(other *Rollout) bool {
	return maps.EqualFunc(r.Spec.Retries, other.Spec.Retries, func(a, b metav1.Time) bool { return a.Equal(&b) })
}
