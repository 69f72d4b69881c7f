package group

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// loopState belongs to the loop's goroutine alone (and, before Run, to Open).
type loopState struct {
	raw  *raft.RawNode
	mem  *memlog
	self uint64
	hard raftpb.HardState // as Raft has it

	now          uint64 // ticks
	role         raft.StateType
	lead         uint64
	settled      bool   // a leader that has applied an entry of its own term
	lastIndex    uint64 // handed to the writer
	appliedIndex uint64 // and told so by the applier
	appliedTerm  uint64
	saving       int // appends that are with the writer

	held        []*proposal // of this member, for Raft when there is a leader
	foreign     []heldProposal
	rounds      map[uint64]*round // of reads, by their context
	roundID     uint64
	postponed   []*raftpb.Message    // reads of others, for a leader that is not settled
	sending     map[uint64]*outgoing // snapshots on their way, by member
	incoming    *incoming            // a snapshot on which Raft has not decided
	installing  uint64               // index of a snapshot that is being installed
	changes     map[uint64]*changing // of members, by request id
	marked      uint64               // index at which the log was last released
	logged      int64                // bytes since
	markedAt    time.Time
	releasing   bool
	unreleased  time.Time       // when releasing the log failed last; zero when it went well
	told        map[uint64]bool // members that say that this one was removed
	toldAt      uint64          // tick of the first time
	changeAt    uint64          // index of the last change of the members in the log
	joint       bool            // two sets of voters are in force; Raft will append the end of that by itself
	leadAt      uint64          // tick at which the leader was heard last
	firstTerm   uint64          // in which this member was started
	formerBelow uint64          // terms before this one are settled
	handoverAt  uint64          // tick of the last attempt because of a stuck disk
	order       []uint64        // see Prefer
	paces       map[uint64]pace // of the followers, on a leader
	ballot      ballot
	workCtx     context.Context // ends when the loop does: for what it has others do
}

// Name implements run.Component.
func (*Group) Name() string { return "datastore-group" }

// Run implements run.Component. ready is called once this member has found a leader and applied what was committed at that time.
// When ctx ends the leader hands over before it stops. Errors: ErrRemoved, ErrDisk, ErrDamaged, those of the state machine.
func (g *Group) Run(ctx context.Context, ready func()) error {
	var helpers, disk, applier sync.WaitGroup
	stopDisk, stopApplier := make(chan struct{}), make(chan struct{})
	stored := g.hard
	disk.Go(func() { g.guard("writer", func() { g.write(stored, stopDisk) }) })
	applier.Go(func() { g.guard("applier", func() { g.apply(stopApplier) }) })
	g.started.Store(true)
	g.membersChanged()
	g.leaveIfRemoved()
	var cancel context.CancelFunc
	g.workCtx, cancel = context.WithCancel(ctx)
	helpers.Go(func() {
		if g.readIndex(g.workCtx) == nil {
			ready()
		}
	})
	g.guard("loop", func() { g.loop(ctx) })

	end := g.endError()
	cancel()
	g.in.close(end)
	g.pending.close(end)
	g.reads.close(end)
	g.closeLoop(end)
	g.setLeading(false)
	g.publish(raft.SoftState{})
	close(g.ended)
	g.sm.StopWaiting() // the applier would not end while the disk is full
	// The writer first: what it has acknowledged must be on the disk, and an install waits for the applier.
	close(stopDisk)
	disk.Wait()
	close(g.written)
	close(stopApplier)
	applier.Wait()
	g.maintenance.Wait()
	helpers.Wait()
	err := g.wal.Close()
	if failed := g.failure(); failed != nil && !errors.Is(failed, state.ErrClosed) { // it waited: what it has not applied is in the log
		return failed
	}
	return err
}

// guard turns a panic, which is a broken invariant, into a failure of the group.
func (g *Group) guard(what string, f func()) {
	defer func() {
		if r := recover(); r != nil {
			g.log.Error("datastore group broken", "part", what, "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
			g.fail(remedy.Wrap(fmt.Errorf("%s of the datastore group: %w: %v", what, ErrDamaged, r),
				"start the process again; if this comes back, remove this member from the group and let it join with an empty data directory"))
		}
	}()
	f()
}

// fail ends the group.
func (g *Group) fail(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failed == nil {
		g.failed = err
		close(g.failing)
	}
}

func (g *Group) failure() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failed
}

// loop owns the Raft node until ctx ends or the group fails.
func (g *Group) loop(ctx context.Context) {
	ticker := time.NewTicker(g.cfg.Tick)
	defer ticker.Stop()
	g.markedAt, g.firstTerm = time.Now(), g.raw.BasicStatus().GetTerm()
	g.ballot.term, g.ballot.vote = g.firstTerm, g.raw.BasicStatus().GetVote()
	if cs := g.sm.ConfState(); len(cs.Voters) == 1 && cs.Voters[0] == g.self && len(cs.VotersOutgoing) == 0 {
		_ = g.raw.Campaign() // nobody to wait for
	}
	stopping, failing := ctx.Done(), (<-chan struct{})(g.failing)
	var until uint64 // when stopping: the tick at which to wait no longer
	var b batch
	for {
		g.turn(&b)
		if until > 0 && (g.now >= until || g.role != raft.StateLeader) {
			return
		}
		select {
		case <-g.in.wake:
		case <-ticker.C:
			g.tick()
		case <-stopping:
			stopping = nil
			if !g.handOver() {
				return
			}
			until = g.now + uint64(g.cfg.ElectionTicks)
		case <-failing:
			failing = nil
			// With a full disk nothing more can be promised, but a follower that has everything can be told to take over: that
			// is quicker for the group than waiting for an election.
			if !errors.Is(g.failure(), syscall.ENOSPC) || !g.handOver() {
				return
			}
			until = g.now + uint64(g.cfg.ElectionTicks)
		}
	}
}

// turn gives everything that waits to Raft, and carries out what Raft wants done.
func (g *Group) turn(b *batch) {
	g.in.take(b)
	for _, job := range b.saved {
		g.saved(job)
	}
	for _, m := range b.applied {
		g.appliedTo(m)
	}
	for i := range b.messages {
		g.receive(b.messages[i])
	}
	for _, f := range b.calls {
		f()
	}
	g.held = append(g.held, b.proposals...)
	g.takeProposals()
	g.beginRounds()
	for g.raw.HasReady() {
		g.ready(g.raw.Ready())
	}
}

// tick is the passing of Config.Tick.
func (g *Group) tick() {
	g.now++
	if !g.awaitsVotes() {
		g.raw.Tick()
	}
	g.stand()
	g.standAtStart()
	g.pending.expire(time.Now())
	g.expireHeld()
	g.repeatRounds()
	g.timeFollowers()
	g.watchDisk()
	g.leaveJoint()
	g.sayGoodbye()
	g.expireSnapshots()
	g.release()
}

// ready carries out what Raft wants done. What has to wait for the disk is in the responses of the storage messages, so
// all others go out at once: a leader's followers write at the same time as itself.
func (g *Group) ready(rd raft.Ready) {
	if rd.SoftState != nil {
		g.softState(*rd.SoftState)
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		g.hard = *rd.HardState
		g.publish(raft.SoftState{Lead: g.lead, RaftState: g.role})
	}
	for _, rs := range rd.ReadStates {
		g.readState(rs)
	}
	var save *saveJob
	var apply *raftpb.Message
	var out []raftpb.Message
	for i, m := range rd.Messages {
		switch {
		case m.GetTo() == raft.LocalAppendThread:
			save, out = &saveJob{append: m}, append(out, g.takePreVotes(m)...)
		case m.GetTo() == raft.LocalApplyThread:
			apply = m
		case m.GetType() == raftpb.MsgSnap:
			g.sendSnapshot(*m)
		default:
			out = append(slices.Grow(out, len(rd.Messages)-i), *m)
		}
	}
	if len(out) > 0 {
		g.cfg.Transport.Send(out)
	}
	if save != nil {
		g.toWriter(save)
	}
	if len(apply.GetEntries()) > 0 {
		g.cfg.FailPoint("group:apply:before")
		g.work.put(applyJob{entries: apply.Entries, responses: apply.Responses})
		g.cfg.FailPoint("group:apply:handed-over")
	}
}

// toWriter hands a storage message to the writer.
func (g *Group) toWriter(job *saveJob) {
	m := job.append
	if m.Snapshot != nil {
		g.lastIndex = m.Snapshot.Metadata.GetIndex()
		g.changeAt = min(g.changeAt, g.lastIndex) // it takes the place of the whole log
		g.installing = m.Snapshot.Metadata.GetIndex()
		job.file = g.chosen(m.Snapshot.Metadata.GetIndex())
	}
	if n := len(m.Entries); n > 0 {
		g.lastIndex = m.Entries[n-1].GetIndex()
		for i := range m.Entries {
			g.logged += int64(len(m.Entries[i].Data)) + 64
		}
		g.seeChanges(m.Entries)
	}
	if len(m.Entries) > 0 {
		g.saving++
	}
	g.ballot.storing(job)
	g.writes.put(job)
}

// saved is told by the writer that a job is on the disk.
func (g *Group) saved(job *saveJob) {
	g.ballot.stored(job)
	if len(job.append.Entries) > 0 {
		g.saving--
	}
	if s := job.append.Snapshot; s != nil {
		g.mem.restore(s.Metadata.GetIndex(), s.Metadata.GetTerm())
		g.appliedIndex, g.appliedTerm = s.Metadata.GetIndex(), s.Metadata.GetTerm()
		g.marked, g.logged, g.markedAt = s.Metadata.GetIndex(), 0, time.Now()
		g.joint = len(s.Metadata.ConfState.VotersOutgoing) > 0
		if g.installing == s.Metadata.GetIndex() {
			g.installing = 0
		}
	}
	if err := g.mem.append(job.append.Entries); err != nil {
		panic(err)
	}
	for _, m := range job.append.Responses {
		if m.GetTo() == g.self {
			_ = g.raw.Step(m)
		}
	}
}

// appliedTo is told by the applier that committed entries were applied.
func (g *Group) appliedTo(m *raftpb.Message) {
	if n := len(m.Entries); n > 0 && m.Entries[n-1].GetIndex() > g.appliedIndex {
		g.appliedIndex, g.appliedTerm = m.Entries[n-1].GetIndex(), m.Entries[n-1].GetTerm()
		g.settleFormer(g.appliedTerm)
	}
	_ = g.raw.Step(m)
	g.settle()
	keep := min(g.appliedIndex, g.pinned())
	if index := g.mem.excess(keep, g.cfg.TrailingCount, g.cfg.TrailingBytes); index > 0 {
		g.mem.compact(index)
	}
}

// receive takes in a message of another member.
func (g *Group) receive(m *raftpb.Message) {
	g.heard.note(m.GetFrom(), time.Now())
	g.heardLeader(m.GetFrom())
	g.ballot.heard(m)
	switch m.GetType() {
	case raftpb.MsgPreVote:
		if g.ballot.unstored == nil { // or the answer could undo the election that this vote decides
			_ = g.raw.Step(m)
		}
	case raftpb.MsgProp:
		if slices.ContainsFunc(m.Entries, func(e *raftpb.Entry) bool { return e.GetType() != raftpb.EntryNormal }) {
			return // the leader alone decides on a change of members, from what it knows of them; an earlier version may pass one on
		}
		g.foreign = append(g.foreign, heldProposal{m, g.now + g.patience()})
	case raftpb.MsgSnap: // comes by ReceiveSnapshot, with a file
	case raftpb.MsgReadIndex:
		if g.unsettled() {
			g.postponed = append(g.postponed, m)
			return
		}
		_ = g.raw.Step(m)
	default:
		_ = g.raw.Step(m) // the errors are about messages that come too late
	}
}

// softState is told that the leader or the own role changed.
func (g *Group) softState(s raft.SoftState) {
	was, before := g.role, g.lead
	g.role, g.lead, g.leadAt = s.RaftState, s.Lead, g.now
	g.hard.Term = new(g.raw.BasicStatus().GetTerm())
	if g.role != was && (was == raft.StateLeader || g.role == raft.StateLeader) {
		g.settled = false
		g.setLeading(false)
		g.postponed, g.paces = nil, map[uint64]pace{}
	}
	g.publish(s)
	if g.lead != before {
		g.renewRounds()
		if g.lead != raft.None {
			// What was sent to the former leader may be lost. Whether it is cannot be known, so it is not sent again; but nobody should
			// wait for it as long as for a slow answer.
			g.pending.hurry(g.hard.GetTerm(), time.Now().Add(g.election()))
			g.log.Info("datastore leader elected", "leader", fmt.Sprintf("%x", g.lead), "term", g.hard.GetTerm(), "self", g.lead == g.self)
		} else if before != raft.None {
			g.log.Warn("datastore leader lost", "leader", fmt.Sprintf("%x", before), "term", g.hard.GetTerm())
		}
	}
}

// settle notices that this leader has applied an entry of its own term, and with it all of former ones.
func (g *Group) settle() {
	if g.settled || g.role != raft.StateLeader || g.appliedTerm != g.raw.BasicStatus().GetTerm() {
		return
	}
	g.settled = true
	g.setLeading(true)
	for _, m := range g.postponed {
		_ = g.raw.Step(m)
	}
	g.postponed = nil
}

// unsettled tells whether this member leads and has not committed in its term. Its commit index may be older than what it or its predecessors
// acknowledged, so it must not answer reads; Raft 3.6.0 sees to that itself, but not in a group of one.
func (g *Group) unsettled() bool { return g.role == raft.StateLeader && !g.settled }

func (g *Group) election() time.Duration {
	return g.cfg.Tick * time.Duration(g.cfg.ElectionTicks)
}

// patience is for how many ticks a proposal waits for a leader: an election takes up to twice ElectionTicks to begin.
func (g *Group) patience() uint64 { return 2*uint64(g.cfg.ElectionTicks) + 2 }

// closeLoop answers everything that only the loop knew of.
func (g *Group) closeLoop(err error) {
	for _, r := range g.rounds {
		r.finish(err)
	}
	if r := g.in.begin(); r != nil {
		r.finish(err)
	}
	for _, c := range g.changes {
		c.finish(err)
	}
	if g.incoming != nil {
		g.incoming.drop(err)
	}
}
