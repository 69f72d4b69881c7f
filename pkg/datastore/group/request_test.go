package group_test

import (
	"testing"
	"time"
)

func TestFollowerGetsTheLeadershipOnRequest(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		follower := w.others(leader)[0]
		follower.write(time.Second)
		time.Sleep(time.Second)
		follower.group.RequestLeadership()
		time.Sleep(200 * time.Millisecond)
		if got := w.leaderNode(); got != follower {
			t.Errorf("member %x leads, want %x", got.id, follower.id)
		}
		leader.write(time.Second)
	})
}
