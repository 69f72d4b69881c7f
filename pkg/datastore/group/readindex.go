package group

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
)

const (
	// maxRounds is how many rounds of reads are under way at the same time. A read joins only a round that has not begun, so with one alone it
	// would wait for two round trips.
	maxRounds = 2
	// roundTicks is after how many ticks without an answer a round is repeated: messages may be lost.
	roundTicks = 5
	// maxQuestions is how many of a round's questions can still be answered. On a link that is slower than roundTicks,
	// every answer arrives after its question has been repeated.
	maxQuestions = 16
)

// round is one question to the leader: what is committed? All reads that came before it began share the answer.
type round struct {
	done    chan struct{} // closed when the answer is applied here, or with err
	heard   chan struct{} // closed when the leader has answered
	err     error
	waiting atomic.Int32 // reads; when all have given up, so does the round
	begun   uint64       // tick; loop's
	asked   []uint64     // contexts of the last questions; all were sent after the round's reads had joined
	index   uint64
}

func newRound() *round { return &round{done: make(chan struct{}), heard: make(chan struct{})} }

func (r *round) finish(err error) {
	r.err = err
	close(r.done)
}

// ReadIndex returns once the local state has everything that was acknowledged anywhere before the call. Reading it then is
// linearizable. Without a leader it waits until ctx or Config.RequestTimeout ends, and returns ErrNoLeader.
func (g *Group) ReadIndex(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.RequestTimeout)
	defer cancel()
	return g.readIndex(ctx)
}

// Contact returns once a leader with a majority has answered a question that was sent after the call. Unlike ReadIndex
// it does not wait for the local disk.
func (g *Group) Contact(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.RequestTimeout)
	defer cancel()
	return g.awaitRound(ctx, func(r *round) <-chan struct{} { return r.heard })
}

func (g *Group) readIndex(ctx context.Context) error {
	return g.awaitRound(ctx, func(*round) <-chan struct{} { return nil })
}

// awaitRound joins a round, and returns when the round is done or the channel of early is closed.
func (g *Group) awaitRound(ctx context.Context, early func(*round) <-chan struct{}) error {
	if g.removed.Load() {
		return removedError(g.self)
	}
	r, err := g.in.join()
	if err != nil {
		return err
	}
	defer r.waiting.Add(-1)
	select {
	case <-r.done:
		return r.err
	case <-early(r):
		return nil
	case <-ctx.Done():
	}
	if id, _ := g.Leader(); id == raft.None {
		return g.noLeader()
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("the leader did not confirm the read: %w: %w", ErrTimeout, ctx.Err())
	}
	return ctx.Err()
}

// beginRounds asks the leader for those who wait.
func (g *Group) beginRounds() {
	if g.lead == raft.None || g.unsettled() || len(g.rounds) >= maxRounds {
		return
	}
	if r := g.in.begin(); r != nil {
		g.ask(r)
	}
}

// ask sends a round's question, always with a context of its own: Raft must not take an answer to an earlier question for one to this.
func (g *Group) ask(r *round) {
	g.roundID++
	r.begun = g.now
	r.asked = append(r.asked[max(0, len(r.asked)+1-maxQuestions):], g.roundID)
	g.rounds[g.roundID] = r
	g.raw.ReadIndex(binary.BigEndian.AppendUint64(nil, g.roundID))
}

// readState is Raft's answer to a question.
func (g *Group) readState(rs raft.ReadState) {
	if len(rs.RequestCtx) != 8 {
		return
	}
	question := binary.BigEndian.Uint64(rs.RequestCtx)
	for id, r := range g.rounds {
		if slices.Contains(r.asked, question) {
			delete(g.rounds, id)
			r.index = rs.Index
			close(r.heard)
			g.reads.wait(r, &g.applied)
			g.beginRounds()
			return
		}
	}
}

// repeatRounds asks again where no answer came.
func (g *Group) repeatRounds() { g.repeat(func(r *round) bool { return g.now-r.begun >= roundTicks }) }

// renewRounds asks a new leader.
func (g *Group) renewRounds() { g.repeat(func(*round) bool { return true }) }

func (g *Group) repeat(which func(*round) bool) {
	if g.lead == raft.None || g.unsettled() {
		return
	}
	var again []*round
	for id, r := range g.rounds {
		if which(r) {
			delete(g.rounds, id)
			again = append(again, r)
		}
	}
	for _, r := range again {
		if r.waiting.Load() > 0 {
			g.ask(r)
		} else {
			r.finish(context.Canceled)
		}
	}
}

// reads is the rounds that have their answer and wait for the applier.
type reads struct {
	mu     sync.Mutex
	rounds []*round
	closed error
}

// wait ends a round once its index is applied.
func (t *reads) wait(r *round, applied *atomic.Uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.closed != nil:
		r.finish(t.closed)
	case applied.Load() >= r.index: // the applier stores it before it looks here
		r.finish(nil)
	default:
		t.rounds = append(t.rounds, r)
	}
}

// applied ends the rounds whose index has been reached.
func (t *reads) applied(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rounds = slices.DeleteFunc(t.rounds, func(r *round) bool {
		if r.index > index {
			return false
		}
		r.finish(nil)
		return true
	})
}

func (t *reads) close(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = err
	for _, r := range t.rounds {
		r.finish(err)
	}
	t.rounds = nil
}
