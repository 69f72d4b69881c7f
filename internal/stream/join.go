package stream

import (
	"errors"
	"io"
	"net"
	"sync"
)

// Join copies between two connections until both directions have ended, and closes them. A half-close is passed on. A
// failure on one side aborts the other, so that a truncated transfer does not look complete.
func Join(a, b net.Conn) (aToB, bToA int64, err error) {
	j := &join{a: a, b: b, over: make(chan struct{})}
	var copies, watchers sync.WaitGroup
	for _, d := range []struct {
		from, to net.Conn
		bytes    *int64
	}{{a, b, &aToB}, {b, a, &bToA}} {
		drained := make(chan struct{})
		copies.Go(func() {
			defer close(drained)
			*d.bytes = j.copy(d.to, d.from)
		})
		if s, ok := d.from.(*Conn); ok {
			watchers.Go(func() { j.watch(s, drained) })
		}
	}
	copies.Wait()
	j.finish(nil)
	watchers.Wait()
	return aToB, bToA, j.err
}

type join struct {
	a, b net.Conn
	once sync.Once
	over chan struct{}
	err  error
}

func (j *join) copy(to, from net.Conn) int64 {
	// The wrappers keep *net.TCPConn from wrapping the stream's errors in its own.
	n, err := io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, maxFrameBytes-1))
	half, canHalfClose := to.(interface{ CloseWrite() error })
	switch {
	case errors.Is(err, errPeerClosed): // the opposite direction may still have bytes to deliver
	case err != nil:
		j.finish(err)
	case canHalfClose:
		_ = half.CloseWrite() // the opposite direction reports a dead connection
	default:
		j.finish(nil)
	}
	return n
}

// watch ends the join when a stream ends: at once after an abort, otherwise when its bytes are delivered.
func (j *join) watch(s *Conn, drained <-chan struct{}) {
	select {
	case <-j.over:
		return
	case <-s.Done():
	}
	if s.Err() == nil {
		<-drained
	}
	j.finish(s.Err())
}

func (j *join) finish(cause error) {
	j.once.Do(func() {
		j.err = cause
		close(j.over)
		for _, conn := range []net.Conn{j.a, j.b} {
			if s, ok := conn.(*Conn); ok {
				s.Abort(cause)
				continue
			}
			if tcp, ok := conn.(interface{ SetLinger(int) error }); ok && cause != nil {
				_ = tcp.SetLinger(0) // a reset
			}
			_ = conn.Close()
		}
	})
}
