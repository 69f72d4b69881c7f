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

// Untried reports whether the rollout changes something at sites, and none of them has had a result yet. Without waves
// such a rollout is Done at once when its sites are offline.
func (s *RolloutStatus) Untried() bool {
	n := s.Totals
	return n.Sites > 0 && n.Healthy == 0 && n.Failed == 0 && n.RolledBack == 0 && s.PeakHealthy == 0 && s.Failures == 0
}
