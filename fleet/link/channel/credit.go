package channel

import (
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/yamux"
)

// creditConn is the connection as a site's yamux sees it. yamux has one fixed window for all streams. So creditConn
// removes yamux's window updates, and each stream sends its own (window.go). The hub sees plain yamux.
type creditConn struct {
	*wsConn
	path pathEstimate

	// Only yamux's sender uses these.
	header     [frameHeaderBytes]byte
	awaitsBody bool

	frameMu sync.Mutex // keeps a window update from splitting a frame
}

// newSiteMux starts a site's yamux session. handshake is how long the dial took, which is more than a round trip.
func newSiteMux(conn *wsConn, handshake time.Duration, log *slog.Logger) (*yamux.Session, error) {
	conn.credit = &creditConn{wsConn: conn, path: pathEstimate{roundTrip: handshake}}
	cfg := muxConfig(log)
	cfg.MaxStreamWindowSize = 2 * maxWindowBytes // yamux refills its own count only when half is used
	return yamux.Client(conn.credit, cfg)
}

// Write takes a frame's header or its body, which yamux writes separately.
func (c *creditConn) Write(p []byte) (int, error) {
	header := frameHeader(c.header[:])
	if c.awaitsBody {
		c.awaitsBody = false
		return len(p), c.writeFrame(header, p)
	}
	copy(header, p)
	c.awaitsBody = header.bodyBytes() > 0
	if header[1] == typeWindowUpdate {
		if !header.is(typeWindowUpdate, anyFlag) {
			return len(p), nil
		}
		header.setCredit(0)
	}
	if c.awaitsBody {
		return len(p), nil
	}
	return len(p), c.writeFrame(header, nil)
}

func (c *creditConn) writeFrame(header frameHeader, body []byte) error {
	c.frameMu.Lock()
	defer c.frameMu.Unlock()
	_, err := c.wsConn.Write(header)
	if err == nil && len(body) > 0 {
		_, err = c.wsConn.Write(body)
	}
	return err
}

func newStream(st *yamux.Stream, conn *wsConn) *stream {
	s := &stream{Stream: st, conn: conn}
	if conn.credit != nil {
		s.window = newWindow(&conn.credit.path)
	}
	return s
}

// receive reads, and lets the peer send more.
func (s *stream) receive(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	if s.window != nil && n > 0 {
		s.grant(s.window.read(n, time.Now()))
	}
	return n, err
}

// grant returns no error, so that what has arrived stays readable after the connection has ended.
func (s *stream) grant(creditBytes int) {
	if creditBytes == 0 {
		return
	}
	header := make(frameHeader, frameHeaderBytes)
	header[1] = typeWindowUpdate
	header.setStream(s.StreamID())
	header.setCredit(uint32(creditBytes))
	err := s.conn.credit.writeFrame(header, nil)
	if err != nil {
		_ = s.conn.Close() // the session's reader reports it
	}
}
