package stream

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/coder/websocket"
)

// Kinds of frames. Hubs and sites of different versions exchange them, so a change needs a new subprotocol.
const (
	frameData   = 'd'
	frameCredit = 'w' // the number of bytes that were read, as a big-endian uint32
	frameEOF    = 'e'
	frameClose  = 'c' // empty, or the problem for which the stream was aborted
	framePing   = 'p' // WebSocket's own pings would end the connection when a slow uplink delays them
	framePong   = 'q'

	maxFrameBytes = 16 << 10
	creditBytes   = windowBytes / 4
)

var errProtocol = errors.New("the peer does not follow the stream protocol")

// receive reads frames until the connection ends. It never waits for the application.
func (c *Conn) receive() {
	for more := true; more; {
		_, frame, err := c.ws.Read(context.Background())
		if err != nil {
			c.fail(ErrBroken)
			break
		}
		more = c.handle(frame)
	}
	c.hangUp()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.linger != nil {
		c.linger.Stop()
	}
}

// handle applies a frame, and reports whether more may follow.
func (c *Conn) handle(frame []byte) (more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.changed.Broadcast()
	c.heard = time.Now()
	if len(frame) == 0 {
		frame = []byte{0}
	}
	switch kind, body := frame[0], frame[1:]; {
	case kind == frameData && !c.peerEOF && c.in.Len()+c.consumed+len(body) <= windowBytes:
		if !c.closed {
			c.in.Write(body)
		}
	case kind == frameCredit && len(body) == 4 && int64(binary.BigEndian.Uint32(body)) <= int64(windowBytes-c.credit):
		c.credit += int(binary.BigEndian.Uint32(body))
	case kind == frameEOF:
		c.peerEOF = true
	case kind == framePing:
		c.pongDue = true
	case kind == framePong:
	case kind == frameClose && len(body) == 0:
		c.peerEOF = true
		c.end(nil)
		return false
	case kind == frameClose:
		c.end(decodeProblem(body, "the peer has aborted the stream").err())
		return false
	default:
		c.end(fmt.Errorf("%w: %w", ErrBroken, errProtocol))
		return false
	}
	return true
}

// send writes frames until the stream ends. After a close the peer hangs up, or else the linger timer does.
func (c *Conn) send() {
	for {
		frame := c.nextFrame()
		if frame == nil {
			return
		}
		// A failed write is not reported here: the peer's close frame may still be waiting to be read.
		if err := c.ws.Write(context.Background(), websocket.MessageBinary, frame); err != nil || frame[0] == frameClose {
			return
		}
	}
}

// nextFrame waits for something to send. It returns nil when the peer no longer listens.
func (c *Conn) nextFrame() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; ; c.changed.Wait() {
		switch {
		case c.ended && c.linger == nil:
			return nil
		case c.consumed >= creditBytes:
			frame := binary.BigEndian.AppendUint32([]byte{frameCredit}, uint32(c.consumed)) //nolint:gosec // at most a window
			c.consumed = 0
			return frame
		case c.pongDue:
			c.pongDue = false
			return []byte{framePong}
		case c.pingDue:
			c.pingDue = false
			return []byte{framePing}
		case c.out.Len() > 0:
			return append([]byte{frameData}, c.out.Next(maxFrameBytes-1)...)
		case c.closed && c.cause != nil:
			body, _ := json.Marshal(problemOf(0, c.cause)) // strings always encode
			return append([]byte{frameClose}, body...)
		case c.closed:
			return []byte{frameClose}
		case c.eof && !c.eofSent:
			c.eofSent = true
			return []byte{frameEOF}
		}
	}
}
