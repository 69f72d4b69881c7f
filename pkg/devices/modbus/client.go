// Package modbus is a Modbus client for TCP, UDP and serial lines.
//
// An answer to a read does not name its register, so a late answer can pass for the next one. Transaction IDs do not
// prevent that behind a gateway, which labels whatever its serial line delivers. After a timeout the client therefore
// discards the unit's next answer, waits for a quiet line, and asks again. Without transaction IDs, the second answer
// counts only if the line stays quiet after it too.
//
// Reads may be repeated. A write is sent a second time only with another function, after "illegal function".
package modbus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	// redialAfter timeouts in a row, a connection may be half open. Redialling at once would never get past the warm-up
	// of gateways that drop a connection's first requests.
	redialAfter = 3
	maxRepeats  = 3
	busyWait    = 200 * time.Millisecond
)

var (
	errTimeout = errors.New("request timed out; if the device is only slow, raise timeoutSeconds")
	errNoise   = errors.New("the line is never quiet; check the wiring, and that the line has no second client")
)

// Table is one of the four tables, as the function that reads it.
type Table byte

// The tables.
const (
	Coils Table = iota + 1
	DiscreteInputs
	HoldingRegisters
	InputRegisters
)

// Range is what one request reads.
type Range struct {
	Table        Table
	Start, Count uint16
}

// Unit is a device, and how to talk to it.
type Unit struct {
	Line    Line
	Framing Framing
	ID      byte
	// Timeout is for each answer. Pause precedes each request, and ConnectDelay the first of a connection.
	Timeout, Pause, ConnectDelay time.Duration
	// WriteMultiple uses functions 15 and 16 for single values too.
	WriteMultiple bool
}

// Client talks to the units on one line. One goroutine uses it.
type Client struct {
	open     func(context.Context, Line) (Port, error)
	port     Port // nil while closed
	line     Line
	id       uint16
	timeouts int
	settled  bool
	heardAt  time.Time
	echo     echo
	overdue  map[[2]byte]time.Time // by unit and function: when the oldest unanswered request was sent
}

// NewClient returns a client that calls open, usually Open, when it needs a connection.
func NewClient(open func(context.Context, Line) (Port, error)) *Client {
	return &Client{open: open, overdue: map[[2]byte]time.Time{}}
}

// Close closes the connection. The next request opens another.
func (c *Client) Close() {
	if c.port != nil {
		_ = c.port.Close() // nothing is buffered
		c.port, c.timeouts = nil, 0
	}
}

// HeardAt returns when bytes last arrived. A Read that waits for a quiet line returns seconds later.
func (c *Client) HeardAt() time.Time { return c.heardAt }

// Read returns two bytes for each register, or one for every eight bits. A device's refusal is an Exception.
func (c *Client) Read(ctx context.Context, u Unit, r Range) ([]byte, error) {
	size := 2 * int(r.Count)
	if r.Table <= DiscreteInputs {
		size = (int(r.Count) + 7) / 8
	}
	req := request{appendWords([]byte{byte(r.Table)}, r.Start, r.Count), []byte{byte(r.Table), byte(size)}, 2 + size}
	key := [2]byte{u.ID, byte(r.Table)}
	answer, err := c.ask(ctx, u, req)
	if answer != nil && !c.overdue[key].IsZero() {
		answer, err = c.askAfterQuiet(ctx, u, req)
	}
	if err != nil {
		return nil, err
	}
	return answer[2:], nil
}

// ask repeats a read while the device is busy, or has closed an idle connection. A nil PDU means no answer.
func (c *Client) ask(ctx context.Context, u Unit, r request) ([]byte, error) {
	for tries := 0; ; tries++ {
		reused := c.port != nil
		if err := c.prepare(ctx, u); err != nil {
			return nil, err
		}
		answer, err := c.exchange(ctx, u, r)
		closed := reused && c.port == nil && !errors.Is(err, errTimeout)
		if tries == maxRepeats || (!closed && (!errors.Is(err, Busy) || !retry.Sleep(ctx, busyWait))) {
			return answer, err
		}
	}
}

// askAfterQuiet follows an answer that may belong to an earlier request. The true answer may be just as late.
func (c *Client) askAfterQuiet(ctx context.Context, u Unit, r request) ([]byte, error) {
	key, quiet := [2]byte{u.ID, r.pdu[0]}, u.Timeout
	if u.Framing != TCP {
		quiet = min(max(quiet, time.Since(c.overdue[key])), 3*u.Timeout)
	}
	if err := c.awaitQuiet(ctx, quiet*5/4); errors.Is(err, errNoise) { // ask replaces a closed connection
		return nil, err
	}
	answer, err := c.ask(ctx, u, r)
	if answer == nil {
		return nil, err
	}
	if u.Framing != TCP {
		learned := c.echo
		second, _ := c.await(ctx, u, r, time.Now().Add(u.Timeout))
		c.echo = learned // nothing was sent, so the lack of an echo means nothing
		if second != nil {
			return nil, errors.New("the device answers earlier requests; raise timeoutSeconds")
		}
	}
	delete(c.overdue, key)
	return answer, err
}

// Write sets a coil or holding registers in one request, so that the device never has half a value. consent is called
// after all waiting, directly before a request is sent; its error cancels the write. A Read must have been answered
// before, which shows whether the line echoes.
func (c *Client) Write(ctx context.Context, u Unit, table Table, address uint16, words []uint16, consent func() error) error {
	single := appendWords([]byte{6}, address, words[0])
	multiple := appendWords(append(appendWords([]byte{16}, address, uint16(len(words))), byte(2*len(words))), words...)
	if table == Coils {
		single = appendWords([]byte{5}, address, 0xff00*words[0])
		multiple = append(appendWords([]byte{15}, address, 1), 1, byte(words[0]))
	}
	if len(words) == 1 && !u.WriteMultiple {
		if err := c.writeOnce(ctx, u, single, consent); !errors.Is(err, IllegalFunction) {
			return err
		}
	}
	return c.writeOnce(ctx, u, multiple, consent)
}

func (c *Client) writeOnce(ctx context.Context, u Unit, pdu []byte, consent func() error) error {
	if err := c.prepare(ctx, u); err != nil {
		return err
	}
	if err := consent(); err != nil {
		return err
	}
	answer, err := c.exchange(ctx, u, request{pdu, pdu[:5], 5})
	key := [2]byte{u.ID, pdu[0]}
	if answer != nil && err != nil && !c.overdue[key].IsZero() && !errors.Is(err, IllegalFunction) {
		err = errors.New(err.Error() + ", possibly in answer to an earlier write") // no Exception, so nobody sends it again
	}
	if answer != nil {
		delete(c.overdue, key)
	}
	if conn, ok := c.port.(*net.TCPConn); ok && answer == nil {
		_ = conn.SetLinger(0) // or the kernel delivers the write minutes later, when the cable is back
		c.Close()
	}
	return err
}

// prepare leaves an open connection on which no bytes wait.
func (c *Client) prepare(ctx context.Context, u Unit) error {
	if retry.Sleep(ctx, u.Pause); ctx.Err() != nil {
		return ctx.Err()
	}
	if c.port != nil && (c.line != u.Line || discardWaiting(c.port) != nil) { // units may differ in their line settings
		c.Close()
	}
	if c.port == nil {
		port, err := c.open(ctx, u.Line)
		if err != nil {
			return err
		}
		c.port, c.line = port, u.Line
		retry.Sleep(ctx, u.ConnectDelay)
	}
	if u.Framing == TCP {
		return ctx.Err()
	}
	quiet := u.Line.frameGap()
	if !c.settled { // the line's previous client may have left a request unanswered
		quiet, c.settled = u.Timeout, true
	}
	return c.awaitQuiet(ctx, quiet)
}

func (c *Client) awaitQuiet(ctx context.Context, quiet time.Duration) error {
	for limit := time.Now().Add(3*quiet + time.Second); time.Now().Before(limit); {
		if _, err := c.receive(ctx, time.Now().Add(quiet)); errors.Is(err, errTimeout) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return errNoise
}

// exchange returns the PDU of the device's answer, also with an Exception.
func (c *Client) exchange(ctx context.Context, u Unit, r request) ([]byte, error) {
	c.id++
	sent := time.Now()
	_ = c.port.SetDeadline(sent.Add(u.Timeout)) // fails only on a closed port, and then so does Write
	if _, err := c.port.Write(u.Framing.Wrap(c.id, u.ID, r.pdu)); err != nil {
		c.Close()
		return nil, err
	}
	answer, err := c.await(ctx, u, r, sent.Add(u.Timeout))
	if !errors.Is(err, errTimeout) {
		c.timeouts = 0
	} else if c.timeouts++; c.timeouts >= redialAfter {
		c.Close()
	}
	// A converter without transaction IDs delivers an answer to whichever connection is open by then.
	if errors.Is(err, errTimeout) || errors.Is(err, TargetSilent) || (answer == nil && u.Framing != TCP) {
		key := [2]byte{u.ID, r.pdu[0]}
		c.overdue[key] = cmp.Or(c.overdue[key], sent)
		return nil, err
	}
	return answer, err
}

func (c *Client) await(ctx context.Context, u Unit, r request, deadline time.Time) (answer []byte, err error) {
	var received, more, fromDevice []byte
	sent := u.Framing.Wrap(c.id, u.ID, r.pdu)
	for err == nil && answer == nil {
		more, err = c.receive(ctx, deadline)
		received = append(received[max(0, len(received)-2*maxFrameBytes):], more...)
		fromDevice = received
		if u.Framing != TCP {
			fromDevice = c.echo.skip(sent, received)
		}
		answer = u.Framing.find(fromDevice, c.id, u.ID, r)
	}
	switch reads := Table(r.pdu[0]) <= InputRegisters; {
	case u.Framing == TCP:
	case reads && answer != nil:
		c.echo.learn(sent, received, len(u.Framing.Wrap(c.id, u.ID, answer)))
	case reads:
		c.echo.learn(sent, received, 0)
	case answer == nil && !c.echo.known:
		// No read on this noisy line had an echo, and nothing has followed the only copy: the device has sent that copy.
		answer = u.Framing.find(received, c.id, u.ID, r)
	}
	switch {
	case answer != nil && answer[0]&exceptionFlag != 0:
		return answer, Exception(answer[1])
	case answer != nil:
		return answer, nil
	case len(fromDevice) > 0:
		err = fmt.Errorf("%w after bytes that do not answer it; check timeoutSeconds, the framing and the line settings", err)
	}
	return nil, err
}

// receive closes the connection after any error but errTimeout.
func (c *Client) receive(ctx context.Context, deadline time.Time) ([]byte, error) {
	port := c.port
	defer context.AfterFunc(ctx, func() { _ = port.Close() })()
	_ = port.SetDeadline(deadline) // fails only on a closed port, and then so does Read
	buffer := make([]byte, maxFrameBytes)
	n, err := port.Read(buffer)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, errTimeout
	} else if err != nil {
		c.Close()
		return nil, fmt.Errorf("the connection was lost: %w", err)
	}
	c.heardAt = time.Now()
	return buffer[:n], nil
}
