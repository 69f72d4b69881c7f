package agent_test

import "testing"

func TestTeamMayHoldARelease(t *testing.T) {
	s := openShop(t, 1)
	b := s.teamApp("pos", s.settings("1"))
	b.Progress.Hold = true
	s.applied(s.release(b, s.guard(s.team())))
}
