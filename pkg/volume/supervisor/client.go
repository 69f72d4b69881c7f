package supervisor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/host/daemon"
	"github.com/atollhq/atoll/pkg/volume/control"
)

func (s *Supervisor) dial(ctx context.Context) (conn *control.Conn, hello control.Hello, err error) {
	socket := filepath.Join(s.cfg.Dir, control.SocketName)
	err = daemon.Attach(ctx, socket, responseTimeout, func(c *net.UnixConn) error {
		conn = control.NewConn(c)
		_, err := conn.Receive(&hello)
		return err
	})
	if errors.Is(err, daemon.ErrUnresponsive) {
		return nil, hello, unresponsive()
	} else if err != nil {
		return nil, hello, fmt.Errorf("connect to the replicator: %w", err)
	}
	return conn, hello, nil
}

// stream is a connection on which each request gets one reply. It ends with the context of open.
type stream struct {
	mu      sync.Mutex
	conn    *control.Conn
	unwatch func() bool
}

// open sends the request that says what a new connection is for.
func (s *Supervisor) open(ctx context.Context, request control.Request, descriptor ...int) (*stream, control.Reply, error) {
	conn, _, err := s.dial(ctx)
	if err != nil {
		return nil, control.Reply{}, err
	}
	c := &stream{conn: conn, unwatch: context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })}
	reply, err := c.exchange(request, nil, nil, descriptor...)
	if err != nil {
		_ = c.Close()
		return nil, reply, err
	}
	return c, reply, nil
}

func (s *Supervisor) call(ctx context.Context, request control.Request, descriptor ...int) error {
	c, _, err := s.open(ctx, request, descriptor...)
	if err != nil {
		return err
	}
	return c.Close()
}

// Examine asks the replicator whether its mounted volumes make progress. It returns only when the replicator answers or
// ctx ends. A replicator that is absent, or of a release without the operation, has no trouble to report.
func (s *Supervisor) Examine(ctx context.Context) fitness.Trouble {
	for s.State().Running && ctx.Err() == nil {
		began := time.Now()
		c, reply, err := s.open(ctx, control.Request{Operation: control.OpExamine})
		if err == nil {
			_ = c.Close()
		}
		if err == nil || time.Since(began) < responseTimeout {
			return reply.Trouble
		}
	}
	return fitness.Trouble{}
}

// exchange sends data with the request, and expects the reply's data to fill into.
func (c *stream) exchange(request control.Request, data, into []byte, descriptor ...int) (reply control.Reply, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err = c.conn.Send(request, data, descriptor...); err == nil {
		data, err = c.conn.Receive(&reply)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return reply, fmt.Errorf("wait for the replicator (%s): %w", request.Operation, context.Canceled)
	case err != nil:
		// Not %w: a reader's caller would take io.EOF for the end of the volume.
		return reply, fmt.Errorf("lost the connection to the replicator (%s): %v", request.Operation, err)
	case reply.Error != nil:
		return reply, reply.Error.Err()
	case len(data) != len(into):
		return reply, fmt.Errorf("the replicator sent %d bytes instead of %d", len(data), len(into))
	}
	copy(into, data)
	return reply, nil
}

// Close may be called again.
func (c *stream) Close() error {
	c.unwatch()
	_ = c.conn.Close()
	return nil
}
