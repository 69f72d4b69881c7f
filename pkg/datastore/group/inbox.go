package group

import (
	"context"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
)

// Bounds of what waits for the loop. The loop never waits for a disk, so in practice little does.
const (
	maxWaiting      = 16384    // proposals of this member without an answer
	maxWaitingBytes = 64 << 20 // of those that Raft has not taken yet
	maxMessages     = 8192     // of other members; more hold back their senders
	maxMessageBytes = 64 << 20
)

// inbox is all that waits for the loop. Everybody puts in; the loop takes everything at once.
type inbox struct {
	wake chan struct{} // holds one wake-up

	mu            sync.Mutex
	closed        error // no more is taken
	proposals     []*proposal
	proposalBytes int
	messages      []*raftpb.Message
	messageBytes  int
	room          chan struct{} // closed, and made anew, when messages were taken; nil while nobody waits for it
	saved         []*saveJob    // done by the writer
	applied       []*raftpb.Message
	calls         []func()
	round         *round // of reads that have not begun
}

func (in *inbox) nudge() {
	select {
	case in.wake <- struct{}{}:
	default:
	}
}

// batch is what the loop took.
type batch struct {
	proposals []*proposal
	messages  []*raftpb.Message
	saved     []*saveJob
	applied   []*raftpb.Message
	calls     []func()
}

// take swaps what waits for the slices of an earlier batch, which are used again.
func (in *inbox) take(b *batch) {
	clear(b.proposals)
	clear(b.messages)
	clear(b.saved)
	clear(b.applied)
	clear(b.calls)
	in.mu.Lock()
	defer in.mu.Unlock()
	b.proposals, in.proposals = in.proposals, b.proposals[:0]
	b.messages, in.messages = in.messages, b.messages[:0]
	b.saved, in.saved = in.saved, b.saved[:0]
	b.applied, in.applied = in.applied, b.applied[:0]
	b.calls, in.calls = in.calls, b.calls[:0]
	in.messageBytes = 0
	if in.room != nil {
		close(in.room)
		in.room = nil
	}
}

// message puts in a message of another member. It blocks while too much waits.
func (in *inbox) message(ctx context.Context, m *raftpb.Message) error {
	size := messageSize(m)
	for {
		in.mu.Lock()
		if in.closed != nil {
			in.mu.Unlock()
			return in.closed
		}
		if len(in.messages) < maxMessages && in.messageBytes+size <= maxMessageBytes || len(in.messages) == 0 {
			in.messages = append(in.messages, m)
			in.messageBytes += size
			in.mu.Unlock()
			in.nudge()
			return nil
		}
		if in.room == nil {
			in.room = make(chan struct{})
		}
		room := in.room
		in.mu.Unlock()
		select {
		case <-room:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// messageSize is roughly what a message takes in memory.
func messageSize(m *raftpb.Message) int {
	size := 128 + len(m.Context)
	for i := range m.Entries {
		size += 64 + len(m.Entries[i].Data)
	}
	return size
}

// propose puts in a proposal.
func (in *inbox) propose(p *proposal) error {
	in.mu.Lock()
	if in.closed != nil {
		in.mu.Unlock()
		return in.closed
	}
	if in.proposalBytes+len(p.data) > maxWaitingBytes {
		in.mu.Unlock()
		return ErrTooMany
	}
	in.proposals = append(in.proposals, p)
	in.proposalBytes += len(p.data)
	in.mu.Unlock()
	in.nudge()
	return nil
}

// took notes that Raft has taken, or nobody wants any more, proposals of so many bytes.
func (in *inbox) took(bytes int) {
	in.mu.Lock()
	in.proposalBytes -= bytes
	in.mu.Unlock()
}

// call has the loop run f. It returns false if the loop has ended.
func (in *inbox) call(f func()) bool {
	in.mu.Lock()
	if in.closed != nil {
		in.mu.Unlock()
		return false
	}
	in.calls = append(in.calls, f)
	in.mu.Unlock()
	in.nudge()
	return true
}

func (in *inbox) done(jobs []*saveJob) {
	in.mu.Lock()
	in.saved = append(in.saved, jobs...)
	in.mu.Unlock()
	in.nudge()
}

func (in *inbox) doneApplying(responses []*raftpb.Message) {
	in.mu.Lock()
	in.applied = append(in.applied, responses...)
	in.mu.Unlock()
	in.nudge()
}

// join returns the round of reads that begins next.
func (in *inbox) join() (*round, error) {
	in.mu.Lock()
	if in.closed != nil {
		in.mu.Unlock()
		return nil, in.closed
	}
	fresh := in.round == nil
	if fresh {
		in.round = newRound()
	}
	r := in.round
	r.waiting.Add(1)
	in.mu.Unlock()
	if fresh {
		in.nudge()
	}
	return r, nil
}

// begin takes the round of reads that waits; nil if there is none.
func (in *inbox) begin() *round {
	in.mu.Lock()
	defer in.mu.Unlock()
	r := in.round
	in.round = nil
	return r
}

// close refuses everything from now on with err.
func (in *inbox) close(err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed == nil {
		in.closed = err
	}
	if in.room != nil {
		close(in.room)
		in.room = nil
	}
}

// queue hands work to a goroutine without bounding it: what it can hold is bounded by Raft's own limits for what is under way.
type queue[T any] struct {
	wake chan struct{}

	mu    sync.Mutex
	items []T
}

func newQueue[T any]() *queue[T] { return &queue[T]{wake: make(chan struct{}, 1)} }

func (q *queue[T]) put(items ...T) {
	q.mu.Lock()
	q.items = append(q.items, items...)
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take returns everything that waits, and reuses the given slice for what will. It blocks until there is something;
// nil when done is closed.
func (q *queue[T]) take(done <-chan struct{}, reuse []T) []T {
	clear(reuse)
	for {
		q.mu.Lock()
		if len(q.items) > 0 {
			items := q.items
			q.items = reuse[:0]
			q.mu.Unlock()
			return items
		}
		q.mu.Unlock()
		select {
		case <-q.wake:
		case <-done:
			return nil
		}
	}
}
