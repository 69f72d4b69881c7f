package group

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/atollhq/atoll/internal/remedy"
)

// view is what anybody may look at without asking the loop.
type view struct {
	lead, term uint64
	role       raft.StateType
	changed    chan struct{} // closed when there is a newer one
}

// publish shows what the loop knows.
func (g *Group) publish(s raft.SoftState) {
	old := g.seen.Load()
	if old != nil && old.lead == s.Lead && old.role == s.RaftState && old.term == g.hard.GetTerm() {
		return
	}
	g.seen.Store(&view{lead: s.Lead, role: s.RaftState, term: g.hard.GetTerm(), changed: make(chan struct{})})
	if old != nil {
		close(old.changed)
	}
}

// Leader returns the member that leads, 0 if none is known, and the term. A member without a vote stands in no election, so Raft has it follow a leader
// that is silent for ever: such a one is none.
func (g *Group) Leader() (id, term uint64) {
	v := g.seen.Load()
	if !g.reachable(v.lead) {
		return raft.None, v.term
	}
	return v.lead, v.term
}

// Known returns the index up to which the log said, when it was opened, that entries are committed. The state may lack some until they are
// applied again.
func (g *Group) Known() uint64 { return g.known }

// Leading tells whether this member leads the group and has applied all that its predecessors have committed. The channel is closed when that
// changes.
func (g *Group) Leading() (bool, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leads, g.leading
}

func (g *Group) setLeading(leads bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.leads == leads {
		return
	}
	g.leads = leads
	close(g.leading)
	g.leading = make(chan struct{})
}

// Identity returns the ids of the group and of this member.
func (g *Group) Identity() (clusterID, memberID uint64) {
	id := g.sm.Identity()
	return id.ClusterID, id.MemberID
}

// Removed tells whether a member was removed for good.
func (g *Group) Removed(id uint64) bool { return g.sm.Removed(id) }

// ReportRemoved is told by the transport that another member refuses this one because it was removed. It may have missed that, and then nobody
// tells it by Raft. It stops serving at once, and ends when enough of the others have said so.
func (g *Group) ReportRemoved(by uint64) { g.in.call(func() { g.toldToLeave(by) }) }

// ReportUnreachable is told by the transport that messages to a member were dropped.
func (g *Group) ReportUnreachable(id uint64) {
	g.in.call(func() { g.raw.ReportUnreachable(id) })
}

// Process takes in a message of another member. It blocks while too many wait. What it takes may still be without effect.
func (g *Group) Process(ctx context.Context, m raftpb.Message) error {
	if raft.IsLocalMsg(m.GetType()) || m.GetType() == raftpb.MsgSnap || m.GetTo() != g.self || m.GetFrom() == g.self {
		return fmt.Errorf("message of type %s from member %x to %x is not for here", m.GetType(), m.GetFrom(), m.GetTo())
	}
	if m.GetType() == raftpb.MsgTransferLeader {
		g.in.call(func() { g.grantLeadership(m.GetFrom()) }) // only the leader itself decides on that
		return nil
	}
	return g.in.message(ctx, &m)
}

// onLoop runs f on the loop's goroutine and waits for it; false if the loop has ended or not begun.
func (g *Group) onLoop(f func()) bool {
	if !g.started.Load() {
		return false
	}
	done := make(chan struct{})
	if !g.in.call(func() { f(); close(done) }) {
		return false
	}
	select {
	case <-done:
		return true
	case <-g.ended:
		return false
	}
}

func (g *Group) endError() error {
	if err := g.failure(); err != nil {
		return err
	}
	return ErrStopped
}

// hearing remembers when members were heard last.
type hearing struct {
	mu   sync.Mutex
	last map[uint64]time.Time
}

func (h *hearing) note(id uint64, at time.Time) {
	h.mu.Lock()
	h.last[id] = at
	h.mu.Unlock()
}

func (h *hearing) since(id uint64) (time.Duration, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	at, ok := h.last[id]
	return time.Since(at), ok
}

// reachable tells whether a member was heard within two elections. Without a leader members speak only when an election is tried.
func (g *Group) reachable(id uint64) bool {
	if id == g.self {
		return true
	}
	since, ok := g.heard.since(id)
	return ok && since < 2*g.election()
}

// majority counts voters: how many there are, answer, and have to. With two sets in force, it is of the one that is worse off.
func (g *Group) majority(cs raftpb.ConfState) (voters, reachable, needed int) {
	count := func(ids []uint64) (n int) {
		for _, id := range ids {
			if g.reachable(id) {
				n++
			}
		}
		return n
	}
	voters, reachable = len(cs.Voters), count(cs.Voters)
	needed = voters/2 + 1
	if old := len(cs.VotersOutgoing); old > 0 {
		if r, n := count(cs.VotersOutgoing), old/2+1; r-n < reachable-needed {
			voters, reachable, needed = old, r, n
		}
	}
	return voters, reachable, needed
}

// noLeader says why nothing can be done at present.
func (g *Group) noLeader() error {
	cs := g.sm.ConfState()
	if len(cs.Voters) == 0 {
		return remedy.Wrap(fmt.Errorf("%w: this member waits to be let in", ErrNoLeader), "add it on another member, and check that the two reach each other")
	}
	voters, reachable, needed := g.majority(cs)
	err := fmt.Errorf("%w: %d of %d voting members are reachable, %d are needed", ErrNoLeader, reachable, voters, needed)
	if reachable >= needed {
		return remedy.Wrap(err, "try again in a moment: a leader is being elected")
	}
	return remedy.Wrap(err, "start the other members, or check the network between them; if they are lost for good, make the last one a group of its own (member recover)")
}

// Status returns this member's view of its group.
func (g *Group) Status() Status {
	id := g.sm.Identity()
	cs := g.sm.ConfState()
	v := g.seen.Load()
	leader, term := g.Leader()
	s := Status{ClusterID: id.ClusterID, ID: id.MemberID, Leader: leader, Term: term, Applied: g.applied.Load(),
		Joint: len(cs.VotersOutgoing) > 0, PendingWrites: g.pending.count(), SyncStuck: g.syncs.stuck()}
	s.Voters, s.Reachable, s.Needed = g.majority(cs)
	s.SyncP50, s.SyncP99, s.Syncs = g.syncs.percentiles()
	s.Learner = slices.Contains(cs.Learners, id.MemberID)
	s.Role = roleName(v.role, s.Learner, g.sm.Removed(id.MemberID))
	progress := map[uint64]Progress{}
	g.onLoop(func() {
		s.Index, s.Committed, s.First, s.LogBytes = g.lastIndex, g.raw.BasicStatus().GetCommit(), g.mem.baseIndex+1, g.logged
		if g.role == raft.StateLeader {
			g.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
				progress[id] = Progress{Match: pr.Match, State: stateName(pr.State)}
			})
		}
	})
	for _, m := range g.sm.Members() {
		if m.ID == id.MemberID {
			continue
		}
		p := progress[m.ID]
		p.ID, p.Learner, p.Reachable = m.ID, m.IsLearner, g.reachable(m.ID)
		heard, ok := g.heard.since(m.ID)
		if p.Heard = heard; !ok {
			p.Heard = -1
		}
		s.Peers = append(s.Peers, p)
	}
	s.Degraded = degraded(s)
	return s
}

func roleName(role raft.StateType, learner, removed bool) string {
	switch {
	case removed:
		return "removed"
	case learner:
		return "learner"
	case role == raft.StateLeader:
		return "leader"
	case role == raft.StateFollower:
		return "follower"
	}
	return "candidate"
}

func stateName(s tracker.StateType) string {
	switch s {
	case tracker.StateReplicate:
		return "replicate"
	case tracker.StateSnapshot:
		return "snapshot"
	}
	return "probe"
}

func degraded(s Status) string {
	switch {
	case s.Role == "removed":
		return "this member was removed from the group"
	case s.Voters == 0:
		return "waits to be let in by another member"
	case s.Leader == raft.None:
		return fmt.Sprintf("no leader: %d of %d voting members are reachable, %d are needed", s.Reachable, s.Voters, s.Needed)
	case s.SyncStuck > time.Second:
		return fmt.Sprintf("the disk has not written the log for %s", s.SyncStuck.Round(time.Second))
	case s.Voters == 2 && !s.Joint:
		return "two voters: the datastore stops when either is down; add a third, or remove one"
	case s.Leader == s.ID && s.Reachable < s.Voters:
		return fmt.Sprintf("%d of %d voting members are not reachable", s.Voters-s.Reachable, s.Voters)
	}
	return ""
}

// CaughtUp tells, on the leader, whether a learner has enough of the log to be made a voter.
func (g *Group) CaughtUp(id uint64) (ok bool) {
	g.onLoop(func() {
		lag, following := g.lag(id)
		ok = g.role == raft.StateLeader && following && lag <= promoteLag
	})
	return ok
}
