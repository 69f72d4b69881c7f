package datastore_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// TestComesBackToAStranger: the group is led by a member that joined while this one was off, and that it has never heard of.
func TestComesBackToAStranger(t *testing.T) {
	nodes := cluster(t, 3)
	leader := leaderOf(t, nodes)
	rest := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n == leader })
	away, mate := rest[0], rest[1]
	gone := away.store.Status().Group.ID
	away.stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stranger := &node{t: t, name: "n4", dir: t.TempDir(), peer: porttest.Reserve(t).String(), join: true}
	stranger.words = leader.words + ",n4=" + stranger.peer
	added, err := leader.client.MemberAddAsLearner(ctx, []string{"http://" + stranger.peer})
	if err != nil {
		t.Fatal(err)
	}
	stranger.start()
	for {
		if _, err = leader.client.MemberPromote(datastore.InsteadOf(ctx, gone), added.Member.ID); err == nil {
			break
		}
		if ctx.Err() != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
	mate.stop() // so that there is one heir
	for leaderOf(t, []*node{leader, stranger}) != stranger {
		if err := leader.store.TransferLeader(ctx); ctx.Err() != nil {
			t.Fatal(err)
		}
	}
	stranger.put("/a", "1")
	away.adjust = func(c *datastore.Config) { c.LearnersServe = true } // as in a site: it has no vote any more
	away.start()
	away.awaitReady()
	away.want("/a", "1")
}

// A member without a vote stands in no election. It notices all the same that its leader is gone.
func TestALearnerNoticesThatItsLeaderIsGone(t *testing.T) {
	lone := cluster(t, 1)[0]
	learner := &node{t: t, name: "n2", dir: t.TempDir(), peer: porttest.Reserve(t).String(), join: true, adjust: func(c *datastore.Config) { c.LearnersServe = true }}
	learner.words = lone.words + ",n2=" + learner.peer
	if _, err := lone.client.MemberAddAsLearner(t.Context(), []string{"http://" + learner.peer}); err != nil {
		t.Fatal(err)
	}
	learner.start()
	learner.awaitReady()
	lone.stop()
	for began := time.Now(); learner.store.Status().Group.Leader != 0; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("it still follows a leader that is gone")
		}
	}
}
