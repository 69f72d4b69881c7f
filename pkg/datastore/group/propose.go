package group

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

const (
	// maxBatchProposals and maxBatchProposed (bytes) bound what goes into one message to the leader.
	maxBatchProposals = 1024
	maxBatchProposed  = 1 << 20
	// maxSaving is how many appends a leader has under way at its own disk before it lets further proposals gather.
	maxSaving = 2
)

// proposal is a request of this member on its way through the log.
type proposal struct {
	id       uint64
	data     []byte
	done     chan outcome // takes one
	deadline time.Time    // guarded by pending.mu
	term     uint64       // guarded by pending.mu; 0 until Raft has it
	gone     bool         // guarded by pending.mu; nobody waits
	patience uint64       // loop's: the tick at which it waits for a leader no longer
}

type outcome struct {
	result state.Result
	err    error
}

func (p *proposal) finish(o outcome) { p.done <- o }

// heldProposal is one that another member sent here.
type heldProposal struct {
	message  *raftpb.Message
	patience uint64
}

// Propose has a request committed and applied, and returns what came of it on this member. Any member takes it. The request's header gets
// an id; the caller may not use the request afterwards.
//
// With ErrNoLeader, ErrTooMany and ErrTooLarge nothing has happened and nothing will. With ErrTimeout, ErrStopped and the errors of ctx it
// is not known: the request may have taken effect, or may still do so. It is never sent twice.
func (g *Group) Propose(ctx context.Context, r *pb.InternalRaftRequest) (state.Result, error) {
	p := &proposal{id: g.nextID.Add(1), done: make(chan outcome, 1), deadline: time.Now().Add(g.cfg.RequestTimeout)}
	if r.Header == nil {
		r.Header = &pb.RequestHeader{}
	}
	r.Header.ID = p.id
	var err error
	if p.data, err = proto.Marshal(r); err != nil {
		return state.Result{}, fmt.Errorf("encode request: %w", err)
	}
	if len(p.data) > g.cfg.MaxRequest+requestOverhead {
		return state.Result{}, remedy.Wrap(fmt.Errorf("%w: %d bytes, at most %d fit", ErrTooLarge, len(p.data), g.cfg.MaxRequest), "split it up")
	}
	if err := g.pending.add(p); err != nil {
		return state.Result{}, err
	}
	if err := g.in.propose(p); err != nil {
		g.pending.drop(p)
		return state.Result{}, err
	}
	select {
	case o := <-p.done:
		return o.result, o.err
	case <-ctx.Done():
	}
	if taken := g.pending.drop(p); !taken {
		if id, _ := g.Leader(); id == raft.None {
			return state.Result{}, g.noLeader()
		}
	}
	select {
	case o := <-p.done: // it came at the same time
		return o.result, o.err
	default:
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return state.Result{}, fmt.Errorf("%w; it may still take effect: %w", ErrTimeout, ctx.Err())
	}
	return state.Result{}, ctx.Err()
}

// requestOverhead is what header and framing add to a request of the largest size.
const requestOverhead = 512

// pending is the proposals of this member that have no answer yet.
type pending struct {
	mu     sync.Mutex
	byID   map[uint64]*proposal
	closed error
}

func (t *pending) add(p *proposal) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed != nil {
		return t.closed
	}
	if len(t.byID) >= maxWaiting {
		return ErrTooMany
	}
	t.byID[p.id] = p
	return nil
}

// drop forgets a proposal for which nobody waits any more, and tells whether Raft has taken it.
func (t *pending) drop(p *proposal) (taken bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p.gone = true
	delete(t.byID, p.id)
	return p.term != 0
}

// take removes the proposals of commands that are about to be applied. The i-th of those returned belongs to the i-th command.
func (t *pending) take(commands []state.Command, into []*proposal) []*proposal {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range commands {
		var p *proposal
		if r := commands[i].Request; r != nil && r.Header != nil {
			p = t.byID[r.Header.ID]
		}
		if p != nil {
			delete(t.byID, p.id)
			commands[i].Local = true
		}
		into = append(into, p)
	}
	return into
}

// proposed notes that Raft takes proposals in a term, leaving out those for which nobody waits any more.
func (t *pending) proposed(all []*proposal, term uint64) []*proposal {
	t.mu.Lock()
	defer t.mu.Unlock()
	kept := all[:0]
	for _, p := range all {
		if !p.gone {
			p.term = term
			kept = append(kept, p)
		}
	}
	return kept
}

// returned notes that Raft did not take them after all.
func (t *pending) returned(all []*proposal) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range all {
		p.term = 0
	}
}

// hurry shortens the wait for what was proposed in earlier terms.
func (t *pending) hurry(term uint64, deadline time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.byID {
		if p.term != 0 && p.term < term && p.deadline.After(deadline) {
			p.deadline = deadline
		}
	}
}

// expire answers those that have waited too long. Those that Raft has not taken are the loop's.
func (t *pending) expire(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, p := range t.byID {
		if p.term != 0 && now.After(p.deadline) {
			delete(t.byID, id)
			p.gone = true
			p.finish(outcome{err: fmt.Errorf("%w; it may still take effect", ErrTimeout)})
		}
	}
}

func (t *pending) deadlineOf(p *proposal) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return p.deadline
}

// refuse answers a proposal that Raft has not taken.
func (t *pending) refuse(p *proposal, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.gone {
		return
	}
	delete(t.byID, p.id)
	p.gone = true
	p.finish(outcome{err: err})
}

func (t *pending) close(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = err
	for _, p := range t.byID {
		p.finish(outcome{err: err})
	}
	clear(t.byID)
}

func (t *pending) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byID)
}

// takeProposals gives held proposals to Raft, many in one message. While there is no leader, or the leader has enough to write, they
// gather. They also wait while a change of the members is not applied: so that nobody who leaves by it has entries that those who stay do
// not have, and which would keep him from voting for them (see DESIGN.md, "Leaving").
func (g *Group) takeProposals() {
	for len(g.held) > 0 || len(g.foreign) > 0 {
		if g.lead == raft.None || g.silent(silentTicks) || g.role == raft.StateLeader && (g.saving >= maxSaving || g.unsettled() || g.changePending()) {
			break
		}
		var ok bool
		if g.role == raft.StateLeader {
			ok = g.proposeAsLeader()
		} else {
			ok = g.forward()
		}
		if !ok {
			break
		}
		if g.role == raft.StateLeader {
			// Counts the append, so that a flood of proposals becomes a few large writes.
			for g.raw.HasReady() {
				g.ready(g.raw.Ready())
			}
		}
	}
	for _, p := range g.held {
		if p.patience == 0 {
			p.patience = g.now + g.patience()
		}
	}
}

// proposeAsLeader appends what waits here, of whatever member, as one batch. It returns false if Raft does not take it now.
func (g *Group) proposeAsLeader() bool {
	var entries []*raftpb.Entry
	size, theirs := 0, 0
	for ; theirs < len(g.foreign) && size < maxBatchProposed; theirs++ {
		for _, e := range g.foreign[theirs].message.Entries {
			entries = append(entries, &raftpb.Entry{Data: e.Data})
			size += len(e.Data)
		}
	}
	own := g.firstHeld(size)
	for _, p := range own {
		entries = append(entries, &raftpb.Entry{Data: p.data})
	}
	n := len(own)
	if len(entries) > 0 {
		if err := g.raw.Step(&raftpb.Message{Type: new(raftpb.MsgProp), From: new(g.self), Entries: entries}); err != nil {
			g.pending.returned(own)
			return false
		}
	}
	g.foreign = append(g.foreign[:0], g.foreign[theirs:]...)
	g.tookHeld(n)
	return true
}

// forward sends what waits here to the leader.
func (g *Group) forward() bool {
	for len(g.foreign) > 0 {
		if err := g.raw.Step(g.foreign[0].message); err != nil {
			return false
		}
		g.foreign = append(g.foreign[:0], g.foreign[1:]...)
	}
	own := g.firstHeld(0)
	if len(own) > 0 {
		entries := make([]*raftpb.Entry, len(own))
		for i, p := range own {
			entries[i] = &raftpb.Entry{Data: p.data}
		}
		if err := g.raw.Step(&raftpb.Message{Type: new(raftpb.MsgProp), From: new(g.self), Entries: entries}); err != nil {
			g.pending.returned(own)
			return false
		}
	}
	g.tookHeld(len(own))
	return true
}

// firstHeld returns the first held proposals that fit into a batch of which size bytes are used. Those for which nobody waits are removed.
func (g *Group) firstHeld(size int) []*proposal {
	n, bytes := 0, 0
	for n < len(g.held) && n < maxBatchProposals && (size+bytes < maxBatchProposed) {
		bytes += len(g.held[n].data)
		n++
	}
	kept := g.pending.proposed(g.held[:n:n], g.hard.GetTerm())
	if gone := n - len(kept); gone > 0 {
		for _, p := range kept {
			bytes -= len(p.data)
		}
		g.in.took(bytes)
		g.held = append(g.held[:len(kept)], g.held[n:]...)
	}
	return kept
}

// tookHeld removes the first n held proposals, which Raft has.
func (g *Group) tookHeld(n int) {
	bytes := 0
	for _, p := range g.held[:n] {
		bytes += len(p.data)
	}
	g.in.took(bytes)
	rest := copy(g.held, g.held[n:])
	clear(g.held[rest:])
	g.held = g.held[:rest]
}

// expireHeld answers those that waited in vain: a few elections for a leader, or as long as any request for one whose disk is slow.
func (g *Group) expireHeld() {
	now := time.Now()
	for n, p := range g.held {
		waits := p.patience > g.now
		if g.lead != raft.None {
			waits = now.Before(g.pending.deadlineOf(p))
		}
		if waits {
			if n > 0 {
				g.tookHeld(n)
			}
			break
		}
		err := g.noLeader()
		if g.lead != raft.None {
			err = fmt.Errorf("%w: the leader takes no more at present", ErrTooMany)
		}
		g.pending.refuse(p, err)
		if n == len(g.held)-1 {
			g.tookHeld(n + 1)
			break
		}
	}
	longer := uint64(0)
	if g.lead != raft.None {
		longer = uint64(g.cfg.RequestTimeout / g.cfg.Tick)
	}
	kept := g.foreign[:0]
	for _, h := range g.foreign {
		if h.patience+longer > g.now {
			kept = append(kept, h)
		}
	}
	clear(g.foreign[len(kept):])
	g.foreign = kept
}
