package group_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// bubble runs a group of n on a fake clock, disk and network, without trouble.
func bubble(t *testing.T, n int, f func(t *testing.T, w *world)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, map[int]uint64{1: 10, 2: 2, 3: 3, 5: 1}[n], dir)
		for _, node := range w.list() {
			node.start()
		}
		f(t, w)
		w.stopAll()
	})
}

// stopAll ends everything, so that the bubble can.
func (w *world) stopAll() {
	w.change(func(r *rules) { r.cut, r.loss, r.stall, r.pause = nil, 0, 0, 0 })
	for _, n := range w.nodes {
		n.stop()
	}
	w.net.close()
}

// leaderNode waits for somebody to lead.
func (w *world) leaderNode() *node {
	for range 1000 {
		for _, n := range w.list() {
			if g, _ := n.running(); g != nil {
				if leads, _ := g.Leading(); leads {
					return n
				}
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	w.t.Fatal("nobody leads")
	return nil
}

func (w *world) others(n *node) []*node {
	return slices.DeleteFunc(w.list(), func(o *node) bool { return o == n })
}

// write puts a value on a member and fails the test if that does not work within a time.
func (n *node) write(within time.Duration) {
	n.w.t.Helper()
	if err := n.tryWrite(within); err != nil {
		n.w.t.Errorf("write on member %d: %v", n.id, err)
	}
}

func (n *node) tryWrite(within time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	_, err := n.group.Propose(ctx, put("k", "v"))
	return err
}

// writeAgain tries until a write succeeds, and returns how long that took.
func (n *node) writeAgain() time.Duration {
	begin := time.Now()
	for n.tryWrite(200*time.Millisecond) != nil {
		if time.Since(begin) > time.Minute {
			n.w.t.Error("no write succeeds")
			break
		}
	}
	return time.Since(begin)
}

// end waits for a member to end by itself.
func (n *node) end() error {
	n.w.t.Helper()
	select {
	case <-n.ended:
		return n.err
	case <-time.After(time.Minute):
		n.w.t.Errorf("member %d does not end: %+v", n.id, n.group.Status())
		return nil
	}
}

func TestNoLeader(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		nodes := w.list()
		nodes[0].leaderless(t, nodes[1:])
	})
}

func (n *node) leaderless(t *testing.T, others []*node) {
	for _, o := range others {
		o.crash()
	}
	time.Sleep(10 * time.Second)
	begin := time.Now()
	_, err := n.group.Propose(t.Context(), put("k", "v"))
	if took := time.Since(begin); !errors.Is(err, group.ErrNoLeader) || took > 3*time.Second {
		t.Errorf("write after %v: %v", took, err)
	}
	for _, text := range []string{"1 of 3", "2 are needed"} {
		if !strings.Contains(fmt.Sprint(err), text) {
			t.Errorf("%q does not say %q", err, text)
		}
	}
	if remedy.Of(err) == "" {
		t.Error("no remedy")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	begin = time.Now()
	if err := n.group.ReadIndex(ctx); !errors.Is(err, group.ErrNoLeader) || time.Since(begin) != 3*time.Second {
		t.Errorf("read after %v: %v", time.Since(begin), err)
	}
	if s := n.group.Status(); s.Leader != 0 || s.Voters != 3 || s.Reachable != 1 || s.Needed != 2 || s.Degraded == "" {
		t.Errorf("status %+v", s)
	}
}

// TestFailover measures how long a leader's death stops writes.
func TestFailover(t *testing.T) {
	var worst time.Duration
	for range 30 {
		bubble(t, 3, func(t *testing.T, w *world) {
			leader := w.leaderNode()
			other := w.others(leader)[0]
			other.write(time.Second)
			dead := make(chan struct{})
			go func() { leader.crash(); close(dead) }()
			worst = max(worst, other.writeAgain())
			<-dead
		})
	}
	if worst > 2*time.Second {
		t.Errorf("writes stopped for %v", worst)
	}
	t.Logf("at worst %v", worst)
}

// TestSilentLeader: what is written after a leader has fallen silent waits for the next one. What was on its way to it is answered soon after, too: nobody
// can know what became of it.
func TestSilentLeader(t *testing.T) {
	var first, later time.Duration
	for range 30 {
		bubble(t, 3, func(t *testing.T, w *world) {
			leader := w.leaderNode()
			other := w.others(leader)[0]
			other.write(time.Second)
			w.change(func(r *rules) { r.cut = func(from, to uint64) bool { return from == leader.id || to == leader.id } })
			silent := time.Now()
			onItsWay := make(chan error, 1)
			go func() {
				err := other.tryWrite(5 * time.Second)
				first = max(first, time.Since(silent))
				onItsWay <- err
			}()
			time.Sleep(500 * time.Millisecond)
			other.write(5 * time.Second)
			later = max(later, time.Since(silent))
			if err := <-onItsWay; err != nil && !errors.Is(err, group.ErrTimeout) {
				t.Errorf("a write on its way to a leader that fell silent: %v", err)
			}
		})
	}
	t.Logf("after the last word of the leader: a write on its way to it is answered at worst after %v, one that comes later is done at worst after %v", first, later)
	if first > 1800*time.Millisecond || later > 1500*time.Millisecond {
		t.Error("that is too long")
	}
}

// TestStart: members that start together do not wait for a leader that there is not; one that starts by itself leaves the leader alone.
func TestStart(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		w.leaderNode().write(time.Second)
		for _, n := range w.list() {
			n.crash()
		}
		time.Sleep(time.Second) // no word of the leader is on its way any more
		w.startAll()
		if took := w.list()[0].writeAgain(); took > 700*time.Millisecond {
			t.Errorf("the first write took %v", took)
		}
		leader := w.leaderNode()
		for _, n := range w.others(leader) {
			n.crash()
			w.change(func(r *rules) { r.cut = func(from, to uint64) bool { return from == leader.id && to == n.id } })
			n.start()
			time.Sleep(3 * time.Second)
			w.change(func(r *rules) { r.cut = nil })
			n.write(5 * time.Second)
			if w.leaderNode() != leader {
				t.Error("another one leads")
			}
		}
	})
}

// TestStopHandsOver: when a leader is asked to stop, nobody has to wait for an election.
func TestStopHandsOver(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		other := w.others(leader)[0]
		other.write(time.Second)
		leader.stop()
		if took := other.writeAgain(); took > 100*time.Millisecond {
			t.Errorf("writes stopped for %v", took)
		}
		if leader.err != nil {
			t.Errorf("the leader ended with %v", leader.err)
		}
	})
}

// TestStuckDisk: a leader whose disk takes nothing hands over; it goes on when the disk does.
func TestStuckDisk(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		other := w.others(leader)[0]
		other.write(time.Second)
		leader.disk.mu.Lock()
		leader.disk.slow = func() time.Duration { return 30 * time.Second }
		leader.disk.mu.Unlock()
		time.Sleep(time.Second)
		_ = other.tryWrite(time.Second)
		time.Sleep(3 * time.Second)
		other.write(time.Second)
		if s := leader.group.Status(); s.Leader == leader.id || s.SyncStuck < time.Second {
			t.Errorf("status %+v", s)
		}
		leader.disk.mu.Lock()
		leader.disk.slow = w.syncTime
		leader.disk.mu.Unlock()
		time.Sleep(time.Minute)
		leader.write(time.Second)
	})
}

func TestBrokenDisk(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		leader.disk.breakWith(errBroken)
		if err := leader.tryWrite(time.Second); err == nil {
			t.Error("acknowledged what is not on the disk")
		}
		if err := leader.end(); !errors.Is(err, errBroken) {
			t.Errorf("ended with %v", err)
		}
		if n := leader.disk.triedAgain(); n > 0 {
			t.Errorf("tried %d writes after one had failed", n)
		}
		w.others(leader)[0].writeAgain()
	})
}

// TestBrokenMark: a single write fails, that of a mark. Entries wait behind it, and may not be confirmed: nobody knows what is before them on the disk.
func TestBrokenMark(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		n := w.others(leader)[0]
		n.disk.mu.Lock()
		n.disk.slow = func() time.Duration { return 300 * time.Millisecond } // so that much waits for the writer at once
		n.disk.markFail = errBroken
		n.disk.mu.Unlock()
		for g, _ := n.running(); g != nil; g, _ = n.running() {
			leader.write(time.Second)
		}
		if err := n.end(); !errors.Is(err, errBroken) {
			t.Errorf("ended with %v", err)
		}
		if n := n.disk.triedAgain(); n > 0 {
			t.Errorf("tried %d writes after one had failed", n)
		}
	})
}

// TestSnapshotThatIsNotTaken: a member has been away for long, and can never take the snapshot that it needs then. It does not keep the leader busy, and follows
// when it can.
func TestSnapshotThatIsNotTaken(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		away := w.others(leader)[0]
		away.stop()
		for range 100 {
			leader.write(time.Second)
		}
		refused := 0
		full := true
		away.verify = func(ctx context.Context, path string) (raftpb.SnapshotMetadata, error) {
			if full {
				refused++
				return raftpb.SnapshotMetadata{}, syscall.ENOSPC
			}
			return verifyContent(ctx, path)
		}
		away.start()
		time.Sleep(30 * time.Minute)
		if refused < 5 || refused > 12 {
			t.Errorf("%d snapshots were made and sent in half an hour", refused)
		}
		full = false
		time.Sleep(6 * time.Minute)
		if got, want := away.group.Status().Applied, leader.group.Status().Applied; got != want {
			t.Errorf("it has applied %d of %d", got, want)
		}
	})
}

func TestFullDisk(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		leader.disk.breakWith(fmt.Errorf("write: %w", syscall.ENOSPC))
		_ = leader.tryWrite(time.Second)
		if err := leader.end(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("ended with %v", err)
		}
		// It has told another to take over before it ended.
		if took := w.others(leader)[0].writeAgain(); took > 300*time.Millisecond {
			t.Errorf("writes stopped for %v", took)
		}
	})
}

func TestLimits(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		n := w.leaderNode()
		_, err := n.group.Propose(t.Context(), put("k", strings.Repeat("x", 3<<20)))
		if !errors.Is(err, group.ErrTooLarge) || remedy.Of(err) == "" {
			t.Errorf("3 MB: %v", err)
		}
		if _, err := n.group.Propose(t.Context(), put("k", strings.Repeat("x", 3<<19-100))); err != nil {
			t.Errorf("as large as allowed: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := n.group.Propose(ctx, put("k", "v")); err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled: %v", err)
		}
	})
}

// TestRemoved: who was removed says so, also when it hears of it late.
func TestRemoved(t *testing.T) {
	for _, late := range []bool{false, true} {
		t.Run(fmt.Sprint("hears of it late: ", late), func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, w *world) {
				leader := w.leaderNode()
				gone := w.others(leader)[0]
				if late {
					w.change(func(r *rules) { r.cut = func(from, to uint64) bool { return from == gone.id || to == gone.id } })
				}
				if err := leader.group.ChangeMembers(t.Context(), state.Change{Remove: []uint64{gone.id}}); err != nil {
					t.Fatal(err)
				}
				if late {
					time.Sleep(10 * time.Second)
					w.change(func(r *rules) { r.cut = nil })
				}
				err := gone.end()
				if !errors.Is(err, group.ErrRemoved) || remedy.Of(err) == "" {
					t.Errorf("ended with %v", err)
				}
				if _, err := gone.group.Propose(t.Context(), put("k", "v")); !errors.Is(err, group.ErrRemoved) {
					t.Errorf("write: %v", err)
				}
				if err := gone.group.ReadIndex(t.Context()); !errors.Is(err, group.ErrRemoved) {
					t.Errorf("read: %v", err)
				}
				leader.write(time.Second)
				// Its id is worth nothing any more.
				err = leader.group.ChangeMembers(t.Context(), state.Change{Set: []*pb.Member{{ID: gone.id, IsLearner: true}}})
				if !errors.Is(err, group.ErrChange) {
					t.Errorf("added again: %v", err)
				}
			})
		})
	}
}

// TestLeaderRemovesItself: the others need not wait for an election.
func TestLeaderRemovesItself(t *testing.T) {
	for _, n := range []int{2, 3} {
		t.Run(fmt.Sprint(n, " members"), func(t *testing.T) {
			bubble(t, n, func(t *testing.T, w *world) {
				leader := w.leaderNode()
				other := w.others(leader)[0]
				for _, o := range w.others(leader) {
					o.write(time.Second)
				}
				change := state.Change{Remove: []uint64{leader.id}}
				if err := leader.group.ChangeMembers(t.Context(), change); !errors.Is(err, group.ErrNotLeader) {
					t.Fatal(err)
				}
				if took := other.writeAgain(); took > 100*time.Millisecond {
					t.Errorf("writes stopped for %v", took)
				}
				if err := w.leaderNode().group.ChangeMembers(t.Context(), change); err != nil {
					t.Fatal(err)
				}
				other.write(100 * time.Millisecond)
				if err := leader.end(); !errors.Is(err, group.ErrRemoved) {
					t.Errorf("ended with %v", err)
				}
			})
		})
	}
}

// TestGrowAndReplace takes a group from one member to three and gives it another member in the place of one that is down.
func TestGrowAndReplace(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		one := w.leaderNode()
		for range 100 { // so that its log does not reach back to the beginning
			one.write(time.Second)
		}
		two, three := w.join(one), w.join(one)
		if err := one.group.ChangeMembers(t.Context(), state.Change{Set: []*pb.Member{{ID: two.id}, {ID: three.id}}}); err != nil {
			t.Fatal(err)
		}
		if s := one.group.Status(); s.Voters != 3 || s.Reachable != 3 || s.Joint {
			t.Errorf("status %+v", s)
		}
		two.crash()
		four := w.join(one)
		if err := one.group.ChangeMembers(t.Context(), state.Change{Set: []*pb.Member{{ID: four.id}}, Remove: []uint64{two.id}}); err != nil {
			t.Fatal(err)
		}
		one.crash()
		four.writeAgain()
		three.write(time.Second)
		if cs := four.state.ConfState(); len(cs.Voters) != 3 || slices.Contains(cs.Voters, two.id) {
			t.Errorf("conf state %v", cs)
		}
	})
}

// join adds a learner and waits until it could vote.
func (w *world) join(leader *node) *node {
	w.t.Helper()
	n := w.newNode(w.lastID+1, nil)
	n.start()
	if err := leader.group.ChangeMembers(w.t.Context(), state.Change{Set: []*pb.Member{{ID: n.id, IsLearner: true}}}); err != nil {
		w.t.Fatal(err)
	}
	for range 1000 {
		if leader.group.CaughtUp(n.id) {
			return n
		}
		time.Sleep(10 * time.Millisecond)
	}
	w.t.Fatalf("learner %d does not catch up: %+v", n.id, leader.group.Status())
	return nil
}

// TestForwardedWritesAreNotRepeated: a proposal whose answer is lost is not sent again.
func TestForwardedWritesAreNotRepeated(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		leader := w.leaderNode()
		other := w.others(leader)[0]
		other.write(time.Second)
		w.change(func(r *rules) { r.cut = func(from, to uint64) bool { return from == other.id } })
		sent := 0
		w.net.setFate(func(from, to uint64, m *raftpb.Message) fate {
			if m.GetType() == raftpb.MsgProp {
				sent += len(m.Entries)
			}
			return w.fate(from, to, m)
		})
		if err := other.tryWrite(30 * time.Second); err == nil {
			t.Error("a write that reached nobody succeeded")
		}
		if sent > 1 {
			t.Errorf("sent %d times", sent)
		}
	})
}

func TestPlanChange(t *testing.T) {
	all := raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4, 5}}
	two := raftpb.ConfState{Voters: []uint64{1, 2}, Learners: []uint64{4}}
	one := raftpb.ConfState{Voters: []uint64{1}}
	joint := raftpb.ConfState{Voters: []uint64{1, 2, 4}, VotersOutgoing: []uint64{1, 2, 3}}
	set := func(m ...*pb.Member) state.Change { return state.Change{Set: m} }
	remove := func(ids ...uint64) state.Change { return state.Change{Remove: ids} }
	learner := func(id uint64) *pb.Member { return &pb.Member{ID: id, IsLearner: true} }
	voter := func(id uint64) *pb.Member { return &pb.Member{ID: id} }
	for _, c := range []struct {
		name   string
		cs     raftpb.ConfState
		change state.Change
		down   []uint64
		lag    map[uint64]uint64
		want   string // Raft's changes; with error: a part of it
		err    error
	}{
		{"learner", all, set(learner(6)), nil, nil, "l6", nil},
		{"promote", all, set(voter(4)), nil, nil, "v4", nil},
		{"promote one that lags", all, set(voter(4)), nil, map[uint64]uint64{4: 1001}, "1001 entries behind", group.ErrChange},
		{"promote one that is down", all, set(voter(4)), []uint64{4}, nil, "behind", group.ErrChange},
		{"replace", all, state.Change{Set: []*pb.Member{voter(4)}, Remove: []uint64{3}}, []uint64{3}, nil, "v4 r3", nil},
		{"vote in the place of one that stays", all, set(voter(4), learner(3)), []uint64{3}, nil, "v4 l3", nil},
		{"new addresses", all, set(voter(2), learner(5)), nil, nil, "u2", nil},
		{"remove the one that is down", all, remove(3), []uint64{3}, nil, "r3", nil},
		{"remove another than the one that is down", all, remove(2), []uint64{3}, nil, "only 1 would answer, and 2", group.ErrChange},
		{"remove a learner that is down", all, remove(5), []uint64{5}, nil, "r5", nil},
		{"remove a stranger", all, remove(9), nil, nil, "not a member", group.ErrChange},
		{"remove the last", one, remove(1), nil, nil, "nobody would be left", group.ErrChange},
		{"a voter at once, to one", one, set(voter(2)), []uint64{2}, nil, "of 2 voters then only 1", group.ErrChange},
		{"a voter at once, to three", all, set(voter(6)), []uint64{6}, nil, "v6", nil},
		{"a voter at once, with one down", all, set(voter(6)), []uint64{6, 3}, nil, "of 4 voters then only 2", group.ErrChange},
		{"three at once", one, set(voter(2), voter(3)), nil, nil, "v2 v3", nil},
		{"down to one", two, remove(2), []uint64{2}, nil, "r2", nil},
		{"down to the other one", two, remove(1), []uint64{2}, nil, "only 0 would answer", group.ErrChange},
		{"an id of before", all, set(learner(100)), nil, nil, "removed before", group.ErrChange},
		{"twice", all, set(learner(6), learner(6)), nil, nil, "twice", group.ErrChange},
		{"set and removed", all, state.Change{Set: []*pb.Member{voter(4)}, Remove: []uint64{4}}, nil, nil, "not a member", group.ErrChange},
		{"no id", all, set(voter(0)), nil, nil, "no member id", group.ErrChange},
		{"nothing", all, state.Change{}, nil, nil, "empty", group.ErrChange},
		{"too many", raftpb.ConfState{Voters: []uint64{1, 2, 3, 7, 8}}, set(voter(9)), nil, nil, "at most 5", group.ErrChange},
		{"during another", joint, set(learner(6)), nil, nil, "", group.ErrBusy},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := group.PlanChange(c.change, c.cs, func(id uint64) bool { return id == 100 },
				func(id uint64) bool { return !slices.Contains(c.down, id) }, c.lag)
			if c.err != nil {
				if !errors.Is(err, c.err) || !strings.Contains(err.Error(), c.want) {
					t.Errorf("%v, want %v with %q", err, c.err, c.want)
				}
				return
			}
			if err != nil || raftpb.ConfChangesToString(got.Changes) != c.want {
				t.Errorf("%q, %v; want %q", raftpb.ConfChangesToString(got.Changes), err, c.want)
			}
		})
	}
}
