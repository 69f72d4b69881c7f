package group

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

const (
	// maxVoters bounds a group: five live through the loss of two, and more make every write slower.
	maxVoters = 5
	// leaveAfter is after how many elections a removed member ends although not enough of the others have told it so.
	leaveAfter = 600
	// promoteLag is how many entries a learner may be behind when it is made a voter.
	promoteLag = 1000
)

// changing is a change of the members that somebody here waits for.
type changing struct {
	taken bool // Raft has made an entry of it
	joint bool // the first half of it is in force
	done  chan error
	heir  uint64 // nothing was changed: this member has to hand over first
}

func (c *changing) finish(err error) {
	select {
	case c.done <- err:
	default: // was answered
	}
}

// ChangeMembers changes who belongs to the group, and returns when the change is in force here: new members (learners, or voters at
// once), learners that become voters, new addresses (Set), and who leaves for good (Remove). Several of these are one joint change, in force as
// a whole. Only the leader does it (ErrNotLeader elsewhere).
//
// It refuses (ErrChange, with a remedy) what would leave the group without a majority that answers, an id that was removed once, and the
// promotion of a learner that is not caught up. A leader that is to be removed hands over and returns ErrNotLeader. ErrBusy: another change is under way. ErrTimeout, ErrStopped: it may still take effect.
func (g *Group) ChangeMembers(ctx context.Context, change state.Change) error {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.RequestTimeout)
	defer cancel()
	id := g.nextID.Add(1)
	c := &changing{done: make(chan error, 1)}
	if !g.in.call(func() { g.proposeChange(id, change, c) }) {
		return g.endError()
	}
	defer g.in.call(func() { delete(g.changes, id) })
	select {
	case err := <-c.done:
		if err != nil || c.heir == raft.None {
			return err
		}
		// A leader that removes itself would leave the others to find that out. The next leader does it.
		if err := g.TransferLeader(ctx, c.heir); err != nil {
			return err
		}
		return fmt.Errorf("%w: it gave leadership to member %x, because it is to be removed", ErrNotLeader, c.heir)
	case <-g.ended:
		return g.endError()
	case <-ctx.Done():
		return fmt.Errorf("%w; the members may still change: %w", ErrTimeout, ctx.Err())
	}
}

// proposeChange is the loop's part of ChangeMembers.
func (g *Group) proposeChange(id uint64, change state.Change, c *changing) {
	// Not g.role: a message of this turn may have ended the leadership. Raft would send the change to the next leader, as if that had decided on it.
	if g.raw.BasicStatus().RaftState != raft.StateLeader {
		c.finish(ErrNotLeader)
		return
	}
	if !g.settled || g.changePending() { // Raft would append an empty entry behind a change that is not applied
		c.finish(ErrBusy)
		return
	}
	cc, err := planChange(change, g.sm.ConfState(), g.view())
	if err != nil {
		c.finish(err)
		return
	}
	if slices.Contains(change.Remove, g.self) {
		if c.heir = g.successor(change.Remove...); c.heir == raft.None {
			err = remedy.Wrap(fmt.Errorf("%w: this member leads, and no other can take over", ErrChange), "try again when another voter has caught up")
		}
		c.finish(err)
		return
	}
	list := pb.MemberListResponse{Header: &pb.ResponseHeader{MemberId: id}, Members: change.Set}
	if cc.Context, err = proto.Marshal(&list); err != nil {
		c.finish(err)
		return
	}
	g.changes[id] = c
	err = g.raw.ProposeConfChange(&cc)
	for g.raw.HasReady() {
		g.ready(g.raw.Ready())
	}
	if err != nil || !c.taken {
		delete(g.changes, id)
		c.finish(ErrBusy)
	}
}

// seeChanges notes which changes Raft has taken. What was in the log from the first of these entries on is gone, changes too: a leader that was
// cut off may have appended one that nobody else got. If it was waited for, this member would take no proposals when it leads again.
func (g *Group) seeChanges(entries []*raftpb.Entry) {
	g.changeAt = min(g.changeAt, entries[0].GetIndex()-1)
	for i := range entries {
		if entries[i].GetType() == raftpb.EntryNormal {
			continue
		}
		g.changeAt = entries[i].GetIndex()
		if _, _, id, err := decodeChange(entries[i]); err == nil && g.changes[id] != nil {
			g.changes[id].taken = true
		}
	}
}

// changePending tells whether a change of the members is under way: one that is in the log and not applied, or the first half of a joint one. Meanwhile a
// leader appends nothing but the end of it.
func (g *Group) changePending() bool { return g.joint || g.changeAt > g.appliedIndex }

// decodeChange reads an entry that changes the configuration. An empty one leaves the joint state.
func decodeChange(e *raftpb.Entry) (cc raftpb.ConfChangeV2, change state.Change, id uint64, err error) {
	if e.GetType() == raftpb.EntryConfChange {
		var v1 raftpb.ConfChange
		err = proto.Unmarshal(e.Data, &v1)
		cc = *v1.AsV2()
	} else {
		err = proto.Unmarshal(e.Data, &cc)
	}
	if err == nil && len(cc.Context) > 0 {
		var list pb.MemberListResponse
		if err = proto.Unmarshal(cc.Context, &list); err == nil {
			change.Set, id = list.Members, list.GetHeader().GetMemberId()
		}
	}
	if err != nil {
		err = fmt.Errorf("decode the change of members in entry %d: %w", e.GetIndex(), err)
	}
	return cc, change, id, err
}

// applyChange applies an entry that changes the configuration, on the applier's goroutine. superseded: a snapshot takes the
// place of this entry and of all that follow it in the applier's queue.
func (g *Group) applyChange(e *raftpb.Entry) (superseded bool, err error) {
	cc, change, id, err := decodeChange(e)
	if err != nil {
		return false, err
	}
	before := g.sm.ConfState()
	cs, refused := before, error(nil)
	if i := slices.IndexFunc(change.Set, func(m *pb.Member) bool { return g.sm.Removed(m.ID) }); i >= 0 {
		// All members come to the same: what was removed is part of the state.
		refused = fmt.Errorf("%w: member %x was removed before, and ids are never used again", ErrChange, change.Set[i].ID)
		change = state.Change{}
	} else {
		if !g.commitStored(e.GetIndex()) {
			return true, nil
		}
		ran := g.onLoop(func() {
			if superseded = g.installing >= e.GetIndex(); superseded {
				return
			}
			cs = *g.raw.ApplyConfChange(&cc)
			g.joint = len(cs.VotersOutgoing) > 0
		})
		if !ran || superseded {
			return true, nil
		}
		// Who leaves in a joint change has a say until the end of it.
		change.Remove = missing(idsOf(before), idsOf(cs))
	}
	if err := g.sm.ApplyMembers(e.GetIndex(), e.GetTerm(), change, cs); err != nil {
		return false, fmt.Errorf("apply the change of members in entry %d: %w", e.GetIndex(), err)
	}
	g.appliedUpTo(e.GetIndex())
	g.membersChanged()
	joint := len(cs.VotersOutgoing) > 0
	g.in.call(func() { g.changed(id, joint, refused) })
	g.log.Info("datastore members changed", "voters", hexIDs(cs.Voters), "learners", hexIDs(append(slices.Clone(cs.Learners), cs.LearnersNext...)), "joint", joint)
	if len(cs.Voters) == 2 && !joint {
		g.log.Warn("the datastore has two voters: it stops when either is down; add a third, or remove one")
	}
	g.leaveIfRemoved()
	return false, nil
}

// commitStored has the log say that an entry is committed before a change of the members comes into force. Otherwise a crash could forget that
// the change happened, and this member would wait for votes of members that have left because of it. It returns false if the applier
// should not go on: a snapshot supersedes the entry, or the group ends.
func (g *Group) commitStored(index uint64) bool {
	done := make(chan error, 1)
	g.writes.put(&saveJob{commit: index, done: done})
	select {
	case err := <-done:
		return err == nil
	case <-g.supersede:
	case <-g.failing:
	case <-g.written:
	}
	return false
}

// leaveIfRemoved stops serving when this member was removed.
func (g *Group) leaveIfRemoved() {
	if g.sm.Removed(g.self) {
		g.stopServing()
	}
}

// stopServing refuses requests from now on. The member goes on to vote and to take entries: some of the others may not know yet that
// its removal is committed, and need it to find that out.
func (g *Group) stopServing() {
	if g.removed.Swap(true) {
		return
	}
	g.log.Warn("this member was removed from the datastore's group")
	g.pending.close(removedError(g.self))
	g.reads.close(removedError(g.self))
}

// toldToLeave notes which members know that this one was removed. It ends once they are a majority of the other voters: these can go on
// without it whichever of them fails then.
func (g *Group) toldToLeave(by uint64) {
	g.stopServing()
	if g.toldAt == 0 {
		g.toldAt = g.now
	}
	g.told[by] = true
	others := without(g.sm.ConfState().Voters, g.self)
	know := 0
	for _, id := range others {
		if g.told[id] {
			know++
		}
	}
	if know > len(others)/2 || len(others) == 0 {
		g.fail(removedError(g.self))
	}
}

// sayGoodbye lets the others hear of a removed member, so that those who know of the removal say so.
func (g *Group) sayGoodbye() {
	if !g.removed.Load() {
		return
	}
	err := removedError(g.self)
	for id, r := range g.rounds {
		delete(g.rounds, id)
		r.finish(err)
	}
	if r := g.in.begin(); r != nil {
		r.finish(err)
	}
	if g.toldAt > 0 && g.now > g.toldAt+leaveAfter*uint64(g.cfg.ElectionTicks) {
		g.fail(err) // those who have not said so are not to be reached
		return
	}
	var out []raftpb.Message
	for _, m := range g.sm.Members() {
		if m.ID != g.self {
			// Without a term, so that it has no say in who leads.
			out = append(out, raftpb.Message{Type: new(raftpb.MsgHeartbeatResp), From: new(g.self), To: new(m.ID)})
		}
	}
	g.cfg.Transport.Send(out)
}

// changed answers those who wait for a change of the members. They are known by its id, not by its place in the log: there may be
// another leader's change by now.
func (g *Group) changed(id uint64, joint bool, refused error) {
	c := g.changes[id]
	switch {
	case c == nil:
	case joint && refused == nil:
		c.joint = true // the end of it, which has no id, is waited for
	default:
		c.finish(refused)
	}
	if joint {
		return
	}
	for _, c := range g.changes {
		if c.joint {
			c.finish(nil)
		}
	}
}

// membersChanged tells the transport who there is.
func (g *Group) membersChanged() { g.cfg.Transport.Members(g.sm.Members()) }

// leaveJoint makes sure that a joint change comes to its end. Raft leaves it by itself, but gives up if that falls into a transfer of leadership.
func (g *Group) leaveJoint() {
	if g.role == raft.StateLeader && g.settled && g.joint && g.changeAt <= g.appliedIndex && g.now%uint64(g.cfg.ElectionTicks) == 0 {
		_ = g.raw.ProposeConfChange(&raftpb.ConfChangeV2{})
	}
}

func idsOf(cs raftpb.ConfState) []uint64 {
	return slices.Concat(cs.Voters, cs.VotersOutgoing, cs.Learners, cs.LearnersNext)
}

func missing(before, after []uint64) []uint64 {
	var gone []uint64
	for _, id := range before {
		if !slices.Contains(after, id) && !slices.Contains(gone, id) {
			gone = append(gone, id)
		}
	}
	return gone
}

func hexIDs(ids []uint64) []string {
	out := make([]string, len(ids))
	for i, id := range ids {
		out[i] = fmt.Sprintf("%x", id)
	}
	return out
}

// outlook is what a leader knows of the others when it decides on a change.
type outlook struct {
	removed   func(id uint64) bool
	reachable func(id uint64) bool
	lag       func(id uint64) (entries uint64, following bool)
}

func (g *Group) view() outlook {
	return outlook{removed: g.sm.Removed, reachable: g.reachable, lag: g.lag}
}

// lag tells how many entries a member is behind, and whether it follows the log at all.
func (g *Group) lag(id uint64) (entries uint64, following bool) {
	commit := g.raw.BasicStatus().GetCommit()
	g.raw.WithProgress(func(its uint64, _ raft.ProgressType, pr tracker.Progress) {
		if its == id {
			entries = commit - min(commit, pr.Match)
			following = its == g.self || pr.State == tracker.StateReplicate && g.reachable(id)
		}
	})
	return entries, following
}

// planChange decides whether a change is allowed, and turns it into Raft's terms.
func planChange(change state.Change, cs raftpb.ConfState, now outlook) (raftpb.ConfChangeV2, error) {
	var cc raftpb.ConfChangeV2
	if len(cs.VotersOutgoing) > 0 {
		return cc, ErrBusy
	}
	voters, learners := slices.Clone(cs.Voters), slices.Clone(cs.Learners)
	add := func(t raftpb.ConfChangeType, id uint64) {
		cc.Changes = append(cc.Changes, &raftpb.ConfChangeSingle{Type: new(t), NodeId: new(id)})
	}
	seen := map[uint64]bool{}
	for _, m := range change.Set {
		if err := checkMember(m, seen, now); err != nil {
			return cc, err
		}
		isVoter, isLearner := slices.Contains(voters, m.ID), slices.Contains(learners, m.ID)
		switch {
		case isVoter && !m.IsLearner || isLearner && m.IsLearner:
			continue // new addresses
		case m.IsLearner:
			add(raftpb.ConfChangeAddLearnerNode, m.ID)
			voters = without(voters, m.ID)
			continue
		case isLearner:
			if lag, following := now.lag(m.ID); !following || lag > promoteLag {
				return cc, remedy.Wrap(fmt.Errorf("%w: learner %x is %d entries behind and cannot vote yet", ErrChange, m.ID, lag), "wait until it has caught up, and try again")
			}
		}
		add(raftpb.ConfChangeAddNode, m.ID)
		voters = append(voters, m.ID)
	}
	for _, id := range change.Remove {
		if seen[id] || !slices.Contains(idsOf(cs), id) {
			return cc, fmt.Errorf("%w: member %x is not a member", ErrChange, id)
		}
		seen[id] = true
		add(raftpb.ConfChangeRemoveNode, id)
		voters = without(voters, id)
	}
	if len(cc.Changes) == 0 {
		if len(change.Set) == 0 {
			return cc, fmt.Errorf("%w: it is empty", ErrChange)
		}
		add(raftpb.ConfChangeUpdateNode, change.Set[0].ID)
		return cc, nil
	}
	return cc, checkVoters(voters, cs.Voters, now)
}

func checkMember(m *pb.Member, seen map[uint64]bool, now outlook) error {
	switch {
	case m.ID == raft.None || m.ID == raft.LocalAppendThread || m.ID == raft.LocalApplyThread:
		return fmt.Errorf("%w: %x is no member id", ErrChange, m.ID)
	case seen[m.ID]:
		return fmt.Errorf("%w: member %x is in it twice", ErrChange, m.ID)
	case now.removed(m.ID):
		return remedy.Wrap(fmt.Errorf("%w: member %x was removed before, and ids are never used again", ErrChange, m.ID), "empty its data directory, so that it gets a new id")
	}
	seen[m.ID] = true
	return nil
}

// checkVoters refuses voters of whom no majority would answer.
func checkVoters(voters, before []uint64, now outlook) error {
	if slices.Equal(voters, before) {
		return nil
	}
	if len(voters) == 0 {
		return fmt.Errorf("%w: nobody would be left to vote", ErrChange)
	}
	if len(voters) > maxVoters {
		return remedy.Wrap(fmt.Errorf("%w: %d members would vote, at most %d do", ErrChange, len(voters), maxVoters), "remove a member first, or add a learner")
	}
	reachable := 0
	for _, id := range voters {
		if now.reachable(id) {
			reachable++
		}
	}
	if need := len(voters)/2 + 1; reachable < need {
		return remedy.Wrap(fmt.Errorf("%w: of %d voters then only %d would answer, and %d are needed", ErrChange, len(voters), reachable, need),
			"add new members as learners and promote them when they have caught up; remove members that are down before others")
	}
	return nil
}

func without(ids []uint64, id uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(ids), func(other uint64) bool { return other == id })
}

// TransferLeader has another voter lead, and returns when it does. to 0: the successor. Only the leader does
// it (ErrNotLeader elsewhere).
func (g *Group) TransferLeader(ctx context.Context, to uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 2*g.election())
	defer cancel()
	var err error
	if !g.onLoop(func() {
		switch {
		case g.role != raft.StateLeader:
			err = ErrNotLeader
		case to == g.self:
		case to == raft.None:
			if to = g.successor(); to == raft.None {
				err = errors.New("no other voter follows the log")
			}
		case !slices.Contains(g.sm.ConfState().Voters, to):
			err = fmt.Errorf("member %x does not vote", to)
		}
		if err == nil {
			g.raw.TransferLeader(to)
		}
	}) {
		return g.endError()
	}
	if err != nil {
		return fmt.Errorf("hand over leadership: %w", err)
	}
	for {
		v := g.seen.Load()
		if v.lead == to {
			return nil
		}
		select {
		case <-v.changed:
		case <-g.ended:
			return g.endError()
		case <-ctx.Done():
			return fmt.Errorf("hand over leadership to member %x: %w: %w", to, ErrTimeout, ctx.Err())
		}
	}
}
