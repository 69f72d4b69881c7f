package group_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// isolate cuts a member off from all others.
func (w *world) isolate(n *node) {
	w.change(func(r *rules) { r.cut = func(from, to uint64) bool { return from == n.id || to == n.id } })
}

// alone has a leader that is cut off append writes and then a change of the members, which no other member gets. It returns where the outcome of
// the change will be told.
func (w *world) alone(leader *node, writes int, learner uint64) <-chan error {
	w.isolate(leader)
	for range writes {
		go func() { _ = leader.tryWrite(time.Second) }()
	}
	time.Sleep(50 * time.Millisecond)
	outcome := make(chan error, 1)
	go func() {
		outcome <- leader.group.ChangeMembers(context.Background(), state.Change{Set: []*pb.Member{{ID: learner, IsLearner: true}}})
	}()
	time.Sleep(50 * time.Millisecond)
	return outcome
}

// leaderAmong waits for one of some members to lead.
func leaderAmong(t *testing.T, nodes []*node) *node {
	t.Helper()
	for range 1000 {
		for _, n := range nodes {
			if leads, _ := n.group.Leading(); leads {
				return n
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("none of them leads")
	return nil
}

// TestLeaderForgetsALostChange: while a change of the members is in a leader's log and not applied, it takes no writes. A change that was lost with the
// end of its log must not count any more when it leads again, at an index that is lower.
func TestLeaderForgetsALostChange(t *testing.T) {
	for _, row := range []struct {
		name   string
		writes int // of the next leader; with many, the former one gets a snapshot and not the entries
	}{{"its log is replaced by entries", 1}, {"its log is replaced by a snapshot", 60}} {
		t.Run(row.name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, w *world) {
				former := w.leaderNode()
				former.write(time.Second)
				outcome := w.alone(former, 200, 77)
				index := former.group.Status().Index
				next := leaderAmong(t, w.others(former))
				for range row.writes {
					next.write(time.Second)
				}
				w.change(func(r *rules) { r.cut = nil })
				for range 100 {
					if i, _ := former.state.Applied(); i == next.group.Status().Committed {
						break
					}
					time.Sleep(100 * time.Millisecond)
				}
				if err := next.group.TransferLeader(t.Context(), former.id); err != nil {
					t.Fatal(err)
				}
				former.write(5 * time.Second)
				if now := former.group.Status().Index; now >= index {
					t.Errorf("the log is at %d, the lost change was at %d: this shows nothing", now, index)
				}
				if err := <-outcome; err == nil {
					t.Error("the lost change was reported as done")
				}
			})
		})
	}
}

// TestLostChangeIsNotDone: another leader's change at the same place in the log is not an answer to those who wait for the lost one.
func TestLostChangeIsNotDone(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		former := w.leaderNode()
		former.write(time.Second)
		outcome := w.alone(former, 0, 77)
		next := leaderAmong(t, w.others(former))
		if err := next.group.ChangeMembers(t.Context(), state.Change{Set: []*pb.Member{{ID: 78, IsLearner: true}}}); err != nil {
			t.Fatal(err)
		}
		w.change(func(r *rules) { r.cut = nil })
		if err := <-outcome; err == nil {
			t.Error("a change that was lost was reported as done")
		}
		members := former.state.ConfState().Learners
		if len(members) != 1 || members[0] != 78 {
			t.Errorf("learners %d, want the one of the next leader", members)
		}
	})
}

// TestFormerLeaderChangesNobody: a leader stands still while the others elect another one, and wakes up with the word of that one and a change of the
// members at the same time. What it refuses must not come into force.
func TestFormerLeaderChangesNobody(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		former := w.leaderNode()
		former.write(time.Second)
		wake := make(chan struct{})
		former.group.Halt(wake)
		next := leaderAmong(t, w.others(former))
		time.Sleep(time.Second)
		outcome := make(chan error, 1)
		go func() {
			outcome <- former.group.ChangeMembers(t.Context(), state.Change{Set: []*pb.Member{{ID: 77, IsLearner: true}}})
		}()
		synctest.Wait()
		close(wake)
		if err := <-outcome; !errors.Is(err, group.ErrNotLeader) {
			t.Errorf("a change of the members: %v", err)
		}
		time.Sleep(time.Second)
		if learners := next.state.ConfState().Learners; len(learners) > 0 {
			t.Errorf("the next leader has let in %d", learners)
		}
	})
}

// TestChangeOfAnotherMember: an earlier version passes on what its leader decided when it led no more. The next one has not looked at it.
func TestChangeOfAnotherMember(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		leader.write(time.Second)
		add := raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: new(raftpb.ConfChangeAddLearnerNode), NodeId: new(uint64(77))}}}
		data, err := proto.Marshal(&add)
		if err != nil {
			t.Fatal(err)
		}
		m := raftpb.Message{Type: new(raftpb.MsgProp), From: new(w.others(leader)[0].id), To: new(leader.id), Entries: []*raftpb.Entry{{Type: new(raftpb.EntryConfChangeV2), Data: data}}}
		if err := leader.group.Process(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		leader.write(time.Second)
		if learners := leader.state.ConfState().Learners; len(learners) > 0 {
			t.Errorf("it has let in %d", learners)
		}
	})
}

// TestNothingFollowsAChange: while a change of the members is in the leader's log and not applied, nothing is appended; not for another change either.
func TestNothingFollowsAChange(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		leader.write(time.Second)
		leader.disk.mu.Lock()
		leader.disk.slow = func() time.Duration { return 500 * time.Millisecond }
		leader.disk.mu.Unlock()
		first := make(chan error, 1)
		go func() {
			first <- leader.group.ChangeMembers(t.Context(), state.Change{Set: []*pb.Member{{ID: 77, IsLearner: true}}})
		}()
		synctest.Wait()
		index := leader.group.Status().Index
		if err := leader.group.ChangeMembers(t.Context(), state.Change{Set: []*pb.Member{{ID: 78, IsLearner: true}}}); !errors.Is(err, group.ErrBusy) {
			t.Errorf("a second change: %v", err)
		}
		if now := leader.group.Status().Index; now != index {
			t.Errorf("the log went on from %d to %d", index, now)
		}
		if err := <-first; err != nil {
			t.Errorf("the first change: %v", err)
		}
	})
}

// TestNothingFollowsTheEndOfAJointChange: Raft ends it by an entry of its own, and writes have waited for that.
func TestNothingFollowsTheEndOfAJointChange(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		leader.write(time.Second)
		joiner := w.join(leader)
		var writes sync.WaitGroup
		stop := make(chan struct{})
		for range 20 {
			writes.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
						_ = leader.tryWrite(5 * time.Second)
					}
				}
			})
		}
		time.Sleep(20 * time.Millisecond)
		for !leader.group.CaughtUp(joiner.id) { // it may have missed one of the writes
			time.Sleep(time.Millisecond)
		}
		leader.disk.mu.Lock()
		leader.disk.slow = func() time.Duration { return 900 * time.Millisecond }
		leader.disk.mu.Unlock()
		if err := leader.group.ChangeMembers(t.Context(), state.Change{Set: []*pb.Member{{ID: joiner.id}}, Remove: []uint64{w.others(leader)[0].id}}); err != nil {
			t.Error(err)
		}
		close(stop)
		writes.Wait()
		changes := 0
		leader.disk.mu.Lock()
		defer leader.disk.mu.Unlock()
		for i, r := range leader.disk.records {
			if r.Entry == nil || r.Entry.GetType() == raftpb.EntryNormal {
				continue
			}
			changes++
			if next := leader.disk.records[i+1:]; len(next) > 0 && next[0].Entry != nil { // in one write with it
				t.Errorf("entry %d follows a change of the members that was not applied", next[0].Entry.GetIndex())
			}
		}
		if changes < 2 {
			t.Errorf("%d changes in the log", changes)
		}
	})
}

// TestRemovedMemberStaysUntilAMajorityKnows: one of five has left, and hears that from one of the others only.
func TestRemovedMemberStaysUntilAMajorityKnows(t *testing.T) {
	bubble(t, 5, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		gone := w.others(leader)[0]
		w.isolate(gone)
		if err := leader.group.ChangeMembers(t.Context(), state.Change{Remove: []uint64{gone.id}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second) // they all know
		w.change(func(r *rules) {
			r.cut = func(from, to uint64) bool { return from == gone.id && to != leader.id || to == gone.id }
		})
		select {
		case <-gone.ended:
			t.Errorf("it ended when one of four had refused it: %v", gone.err)
		case <-time.After(time.Minute):
		}
		w.change(func(r *rules) { r.cut = nil })
		_ = gone.end()
	})
}

// TestFullDiskIsNotAskedAllTheTime: while the state cannot be written the log is not released, and that is tried every ten seconds.
func TestFullDiskIsNotAskedAllTheTime(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		n := w.leaderNode()
		n.state.failSync(errors.New("no space"))
		for range 200 { // more than after which the log is released
			n.write(time.Second)
		}
		time.Sleep(time.Minute)
		if tries := n.state.failSync(nil); tries < 5 || tries > 8 {
			t.Errorf("%d attempts in a minute", tries)
		}
		time.Sleep(15 * time.Second)
		if s := n.group.Status(); s.LogBytes > 1000 {
			t.Errorf("with space again the log was not released: %+v", s)
		}
	})
}
