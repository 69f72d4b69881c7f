package flow

import (
	"context"
	"net"

	"github.com/atollhq/atoll/internal/stream"
)

// Carry copies between a stream and another connection until both directions have ended, and closes both. When ctx ends,
// both peers get an error: a truncated download must not look complete.
func Carry(ctx context.Context, remote *stream.Conn, other net.Conn) (fromRemote, toRemote int64) {
	defer context.AfterFunc(ctx, func() { remote.Abort(context.Cause(ctx)) })()
	fromRemote, toRemote, _ = stream.Join(remote, other) // Join passes an error on to both peers
	return fromRemote, toRemote
}

// Reset closes a connection so that its peer sees an error and not the end of the data.
func Reset(conn *net.TCPConn) {
	_ = conn.SetLinger(0) // fails only if the connection is gone
	_ = conn.Close()
}
