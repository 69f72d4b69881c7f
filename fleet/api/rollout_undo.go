package api

import "cmp"

// DefaultUndo returns the release to which an undo goes unless the user names another, or "" if there is none.
func (s *RolloutStatus) DefaultUndo() string {
	return cmp.Or(s.UndoTarget, s.Previous) // older hubs have no UndoTarget
}

// FailedEverywhere reports whether sites have failed with the release and none has run it healthily. Sites that the
// release changed nothing for do not count. A site that was healthy and then rolled back by itself has failed; one that
// became degraded later shows that the release can work.
func (s *RolloutStatus) FailedEverywhere() bool {
	for _, wave := range s.Waves {
		if wave.Healthy > 0 {
			return false
		}
	}
	return s.State != RolloutUndone && s.Failures > 0 && s.PeakHealthy <= s.Totals.RolledBack
}

// MostlyFailed reports whether more sites have failed with a release than it has worked at. A site that was healthy
// and became degraded later counts for the release, and one that rolled it back by itself against it.
func (c SiteCounts) MostlyFailed(peakHealthy, forgiven int) bool {
	worked := max(c.Healthy, peakHealthy-c.RolledBack)
	return c.Healthy+c.RolledBack+c.Failed-worked-forgiven > worked
}

// Failure says how the release has failed, as the rest of a sentence about the rollout. It is empty if the release has
// worked at half of the sites that tried it, or if a user has forgiven the failures and some site is healthy.
func (s *RolloutStatus) Failure() string {
	switch {
	case s.FailedEverywhere():
		return "is healthy at no site"
	case s.State != RolloutUndone && s.Totals.MostlyFailed(s.PeakHealthy, s.Forgiven):
		return "has failed at most sites that tried it"
	}
	return ""
}

// Untried reports whether the rollout changes something at sites, and none of them has had a result yet. Without waves
// such a rollout is Done at once when its sites are offline.
func (s *RolloutStatus) Untried() bool {
	n := s.Totals
	return n.Sites > 0 && n.Healthy == 0 && n.Failed == 0 && n.RolledBack == 0 && s.PeakHealthy == 0 && s.Failures == 0
}
