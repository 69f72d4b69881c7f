package datastore_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// A member loses its disk while the only other one that is up lacks what it had confirmed: the two must not elect a leader.
func TestALostDiskTakesNoWritesWithIt(t *testing.T) {
	nodes := cluster(t, 3)
	for _, n := range nodes {
		n.put("/a", n.name)
	}
	nodes[1].stop()
	nodes[0].put("/late", "1")
	nodes[0].stop()
	nodes[2].stop()
	nodes[2].dir = t.TempDir()
	nodes[2].start()
	select {
	case err := <-nodes[2].ended:
		t.Fatalf("it ended without an answer of anybody: %v", err)
	case <-time.After(time.Second): // it asks, and nobody answers
	}
	nodes[1].start()
	nodes[2].awaitEnd(datastore.ErrUsedID)
	nodes[0].start()
	nodes[0].awaitReady()
	nodes[1].want("/late", "1")
}

// The same in the first second of a group, before the one that was away has heard of anybody.
func TestALostDiskIsNoticedByTheAbsence(t *testing.T) {
	nodes := unstarted(t, 3)
	for _, n := range nodes {
		n.adjust = func(c *datastore.Config) { c.Fresh = true } // as if they knew that they are new
	}
	for _, n := range []*node{nodes[0], nodes[2]} {
		n.start()
	}
	nodes[0].awaitReady()
	nodes[0].put("/a", "1")
	nodes[0].stop()
	nodes[2].stop()
	nodes[2].dir = t.TempDir()
	nodes[1].adjust, nodes[2].adjust = nil, nil
	nodes[1].start()
	nodes[2].start()
	time.Sleep(2 * time.Second) // more than an election
	for _, n := range nodes[1:] {
		if s := n.store.Status(); s.Group.Leader != 0 {
			t.Fatalf("%s has a leader without the only member that has data", n.name)
		}
	}
	nodes[0].start()
	nodes[2].awaitEnd(datastore.ErrUsedID)
	nodes[0].awaitReady()
	nodes[1].want("/a", "1")
}

// Blank members form a group however they are started, and as soon as the last one is there.
func TestBlankMembersBeginInAnyOrder(t *testing.T) {
	nodes := unstarted(t, 3)
	for _, n := range []*node{nodes[2], nodes[0]} {
		n.start()
		time.Sleep(700 * time.Millisecond)
	}
	if s := nodes[0].store.Status(); s.Group.Leader != 0 {
		t.Error("two began without the third, who may be the one that has data")
	}
	nodes[1].start()
	began := time.Now()
	for _, n := range nodes {
		n.awaitReady()
	}
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("it took %s", took)
	}
	nodes[0].put("/a", "1")
	nodes[1].want("/a", "1")
}

// A member that is behind does not know who was added meanwhile. It does not send a joiner away.
func TestJoinsThroughAMemberThatIsBehind(t *testing.T) {
	nodes := cluster(t, 3)
	behind := nodes[1]
	behind.stop()
	joiner := &node{t: t, name: "n4", dir: t.TempDir(), peer: porttest.Reserve(t).String(), join: true}
	joiner.words = nodes[0].words + ",n4=" + joiner.peer
	if _, err := nodes[0].client.MemberAddAsLearner(t.Context(), []string{"http://" + joiner.peer}); err != nil {
		t.Fatal(err)
	}
	nodes[0].stop()
	nodes[2].stop()
	behind.adjust = func(c *datastore.Config) { c.DegradedAfter = time.Millisecond }
	behind.start()
	behind.awaitReady() // it answers its clients from what it has; that is not for others
	joiner.start()
	select {
	case err := <-joiner.ended:
		joiner.stopped = true
		t.Fatalf("it ended with: %v", err)
	case <-time.After(time.Second):
	}
	nodes[0].start()
	for began := time.Now(); !joiner.store.Status().Serving; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("it does not join when there is a leader")
		}
	}
}

// A member whose disk was lost gives way to any group that goes on. One that has data, but not its log, may have more than that group.
func TestWhatALostDiskHas(t *testing.T) {
	n := cluster(t, 1)[0]
	n.put("/a", "written long ago")
	n.put("/b", "1")
	n.stop()
	index, _, err := datastore.LastEntry(t.Context(), n.dir)
	if err != nil || index == 0 {
		t.Errorf("with its data: %d, %v", index, err)
	}
	flipLog(t, n.dir, "written long ago")
	if still, _, err := datastore.LastEntry(t.Context(), n.dir); err != nil || still != index {
		t.Errorf("with a bad sector in what its state has long had: %d, before %d, %v", still, index, err)
	}
	if err := os.RemoveAll(filepath.Join(n.dir, "log")); err != nil {
		t.Fatal(err)
	}
	if index, _, err := datastore.LastEntry(t.Context(), n.dir); err == nil {
		t.Errorf("without its log: %d", index)
	}
	if applied, _, err := datastore.AppliedIn(t.Context(), n.dir); err != nil || applied == 0 || applied > index {
		t.Errorf("without its log it has applied %d of %d, %v", applied, index, err)
	}
	if index, _, err := datastore.LastEntry(t.Context(), filepath.Join(n.dir, "lost")); err != nil || index != 0 {
		t.Errorf("without all its data: %d, %v", index, err)
	}
}
