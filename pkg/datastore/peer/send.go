package peer

import (
	"bufio"
	"context"
	"net"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	maxQueued      = 64 << 20 // bytes of messages that wait for one member
	maxQueuedCount = 8192
	writeWithin    = 5 * time.Second // for one batch of messages; a member that takes none for so long is dialed anew
	firstRetry     = 50 * time.Millisecond
	lastRetry      = time.Second // failover must not wait for a backoff
)

// remote is another member, as seen by the sender.
type remote struct {
	wake chan struct{} // one pending wake-up

	mu     sync.Mutex
	member *etcdserverpb.Member
	queue  []raftpb.Message
	bytes  int
	since  time.Time // when the present connection was made
	conn   net.Conn
	moved  bool // the address changed
	cancel context.CancelFunc
	closed bool
	client clientConn
}

func newRemote(m *etcdserverpb.Member) *remote {
	return &remote{member: m, wake: make(chan struct{}, 1)}
}

// put queues a message; false if it was dropped.
func (r *remote) put(m *raftpb.Message) bool {
	size := proto.Size(m)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || len(r.queue) >= maxQueuedCount || r.bytes+size > maxQueued {
		return false
	}
	r.queue = append(r.queue, *m)
	r.bytes += size
	select {
	case r.wake <- struct{}{}:
	default:
	}
	return true
}

// take empties the queue into batch, which is reused.
func (r *remote) take(batch []raftpb.Message) []raftpb.Message {
	clear(batch)
	r.mu.Lock()
	defer r.mu.Unlock()
	taken := r.queue
	r.queue, r.bytes = batch[:0], 0
	return taken
}

func (r *remote) move(m *etcdserverpb.Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if sameAddresses(r.member, m) {
		r.member = m
		return
	}
	r.member, r.moved = m, true
	if r.conn != nil {
		r.conn.Close()
	}
	r.client.drop()
}

func sameAddresses(a, b *etcdserverpb.Member) bool {
	if len(a.PeerURLs) != len(b.PeerURLs) {
		return false
	}
	for i := range a.PeerURLs {
		if a.PeerURLs[i] != b.PeerURLs[i] {
			return false
		}
	}
	return true
}

func (r *remote) setCancel(cancel context.CancelFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancel = cancel
}

func (r *remote) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	if r.cancel != nil {
		r.cancel()
	}
	if r.conn != nil {
		r.conn.Close()
	}
	r.client.drop()
}

func (r *remote) target() *etcdserverpb.Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moved = false
	return r.member
}

func (r *remote) activeSince() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.since
}

// connected notes the present connection, or with nil that there is none. It returns false if the connection is not wanted any more.
func (r *remote) connected(conn net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conn, r.since = conn, time.Time{}
	if conn == nil {
		return true
	}
	r.since = time.Now()
	return !r.closed && !r.moved
}

// sendLoop keeps a connection to a member while there is something to say, and says it.
func (t *Transport) sendLoop(ctx context.Context, r *remote) {
	id := r.target().ID
	log := t.log.With("peer", formatID(id))
	var batch []raftpb.Message
	backoff := retry.Backoff{First: firstRetry, Max: lastRetry}
	down := false
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}
		conn, err := t.dial(ctx, r.target(), magicRaft)
		if err == nil {
			if down {
				log.Info("datastore member reached again")
			}
			down = false
			backoff.Reset()
			if r.connected(conn) {
				batch, err = t.sendOver(ctx, conn, r, batch)
			}
			r.connected(nil)
			conn.Close()
		}
		if ctx.Err() != nil {
			return
		}
		// What waited is of no use any more: Raft has moved on by the time of the next connection.
		batch = r.take(batch)
		t.handler.ReportUnreachable(id)
		if err != nil && !down {
			down = true
			log.Warn("datastore member not reached, trying again until it answers", "err", err)
		}
		if !backoff.Wait(ctx) {
			return
		}
		r.nudge()
	}
}

// nudge wakes the sender, so that it dials again even when nothing was queued meanwhile.
func (r *remote) nudge() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// sendOver writes queued messages to a connection until it fails.
func (t *Transport) sendOver(ctx context.Context, conn net.Conn, r *remote, batch []raftpb.Message) ([]raftpb.Message, error) {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	// The other side sends nothing: a read ends when it has gone, and tells so at once.
	gone := make(chan struct{})
	t.wg.Go(func() {
		defer close(gone)
		var one [1]byte
		_, _ = conn.Read(one[:])
		conn.Close()
	})
	defer func() { conn.Close(); <-gone }()

	w := bufio.NewWriterSize(conn, 64<<10)
	var buf []byte
	for {
		batch = r.take(batch)
		if len(batch) > 0 {
			if err := conn.SetWriteDeadline(time.Now().Add(writeWithin)); err != nil {
				return batch, err
			}
		}
		for i := range batch {
			var err error
			if buf, err = writeMessage(w, &batch[i], buf); err != nil {
				return batch, err
			}
		}
		if err := w.Flush(); err != nil {
			return batch, err
		}
		if cap(buf) > maxChunk {
			buf = nil
		}
		select {
		case <-r.wake:
		case <-gone:
			return batch, net.ErrClosed
		case <-ctx.Done():
			return batch, nil
		}
	}
}
