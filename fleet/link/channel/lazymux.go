package channel

import (
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
)

// idleAfter is how long a yamux session outlives its last stream, at least. Starting one takes microseconds.
const idleAfter = 150 * time.Millisecond

// lazyMux is the hub's end of a site's yamux connection. A yamux session holds three goroutines and their buffers, more
// than half the memory of a connection, and nearly all connections are idle. Between streams a session has no state but
// the next stream ID. So lazyMux runs one only while there is traffic, and the site cannot tell the difference.
type lazyMux struct {
	conn    *wsConn
	config  *yamux.Config
	buffers *sync.Pool           // of *[]byte
	started func(*yamux.Session) // must not block
	header  [frameHeaderBytes]byte

	mu     sync.Mutex
	active *muxRun
	users  int    // callers between acquire and release, and pings to be answered
	used   bool   // since the last idle check
	lastID uint32 // the highest that the hub has used on this connection
	closed bool
}

// muxRun is one yamux session, and the connection as that session sees it.
type muxRun struct {
	owner    *lazyMux
	session  *yamux.Session
	idle     *time.Timer
	in       *io.PipeReader
	feed     *io.PipeWriter
	pending  atomic.Int64 // bytes that were fed and that yamux has not finished with
	lastRead int          // only yamux's receiver uses it
	stopped  atomic.Bool  // for being idle, so the connection stays

	// Every session numbers its streams from 2. On the wire the IDs continue from idBase, or a late answer to an
	// abandoned request could be taken for the answer to another.
	idBase uint32
	// Only yamux's sender uses these.
	header [frameHeaderBytes]byte
	inBody bool
}

// acquire returns the running session, which lasts at least until release.
func (m *lazyMux) acquire() (*muxRun, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, yamux.ErrSessionShutdown
	}
	if m.active == nil {
		r := &muxRun{owner: m, idBase: m.lastID}
		r.in, r.feed = io.Pipe()
		var err error
		if r.session, err = yamux.Server(r, m.config); err != nil {
			return nil, err
		}
		r.idle = time.AfterFunc(idleAfter, func() { m.stopIfIdle(r) })
		m.active = r
		m.started(r.session)
	}
	m.users++
	return m.active, nil
}

func (m *lazyMux) release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.users--
	m.used = true
}

// use calls do with the running session.
func (m *lazyMux) use(do func(*yamux.Session) error) error {
	r, err := m.acquire()
	if err != nil {
		return err
	}
	defer m.release()
	return do(r.session)
}

func (m *lazyMux) stopIfIdle(r *muxRun) {
	// Read in this order: once yamux has finished with all frames, the streams that they have opened are counted.
	busy := r.pending.Load() > 0 || r.session.NumStreams() > 0
	m.mu.Lock()
	switch {
	case m.active != r:
	case busy || m.used || m.users > 0:
		m.used = busy
		r.idle.Reset(idleAfter)
	default:
		m.active = nil
		r.stopped.Store(true)
	}
	m.mu.Unlock()
	if r.stopped.Load() {
		_ = r.session.Close() // it only returns nil
	}
}

// close ends the connection and all its streams.
func (m *lazyMux) close() {
	m.mu.Lock()
	r := m.active
	m.active, m.closed = nil, true
	m.mu.Unlock()
	_ = m.conn.Close()
	if r != nil {
		r.idle.Stop()
		_ = r.session.Close()
	}
}

// receive passes the site's next frame to yamux. It also returns after a message without one.
func (m *lazyMux) receive() error {
	n, err := m.conn.readOnce(m.header[:])
	if n == 0 || err != nil {
		return err
	}
	if _, err := io.ReadFull(m.conn, m.header[n:]); err != nil {
		return err
	}
	return m.forward(m.header[:])
}

// forward passes one whole frame to the running session.
func (m *lazyMux) forward(header frameHeader) error {
	r, err := m.acquire()
	if err != nil {
		return err
	}
	if !header.is(typePing, flagSYN) { // a ping is released when its answer is written
		defer m.release()
	}
	if header.openedByHub() {
		const unknown = 1<<32 - 2 // yamux discards the frames of streams that it does not know
		if header.stream() > r.idBase {
			header.setStream(header.stream() - r.idBase)
		} else {
			header.setStream(unknown)
		}
	}
	pooled := m.buffers.Get().(*[]byte)
	defer m.buffers.Put(pooled)
	buffer := *pooled
	for left, at := header.bodyBytes(), copy(buffer, header); at > 0 || left > 0; at = 0 {
		n, err := io.ReadFull(m.conn, buffer[at:at+int(min(left, int64(len(buffer)-at)))])
		if err != nil {
			return err
		}
		left -= int64(n)
		r.pending.Add(int64(at + n))
		if _, err := r.feed.Write(buffer[:at+n]); err != nil {
			return err
		}
	}
	return nil
}

func (r *muxRun) Read(p []byte) (n int, err error) {
	r.pending.Add(-int64(r.lastRead)) // yamux reads only when it has used up what it read before
	r.lastRead, err = r.in.Read(p)
	return r.lastRead, err
}

// Write takes a frame's header or its body, which yamux writes separately.
func (r *muxRun) Write(p []byte) (int, error) {
	m := r.owner
	if r.inBody || len(p) != frameHeaderBytes {
		r.inBody = false
		return m.conn.Write(p)
	}
	header := frameHeader(append(r.header[:0], p...))
	r.inBody = header.bodyBytes() > 0
	if header.is(typePing, flagACK) {
		defer m.release()
	}
	if header.openedByHub() {
		header.setStream(header.stream() + r.idBase)
		if header.is(typeWindowUpdate, flagSYN) {
			m.mu.Lock()
			m.lastID = max(m.lastID, header.stream())
			m.mu.Unlock()
		}
	}
	return m.conn.Write(header)
}

func (r *muxRun) Close() error {
	_ = r.in.Close() // it only returns nil
	if r.stopped.Load() {
		return nil
	}
	return r.owner.conn.Close()
}
