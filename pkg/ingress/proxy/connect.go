package proxy

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/network/lantcp"
)

// lagAfter is how long an endpoint's kernel may leave a SYN or data unanswered before other endpoints are preferred.
const lagAfter = 200 * time.Millisecond

// overtaken means that another endpoint has accepted a connection first.
type overtaken struct{ by *endpoint }

func (o overtaken) Error() string { return o.by.address + " has answered sooner" }

// connect repeats lost SYNs early, except towards the internet, where answers are expected to take longer.
func connect(ctx context.Context, remote netip.AddrPort, within time.Duration) (net.Conn, error) {
	dialer := &net.Dialer{
		Timeout:         within,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3},
	}
	if addr := remote.Addr(); !addr.IsPrivate() && !addr.IsLoopback() {
		return dialer.DialContext(ctx, "tcp", remote.String())
	}
	dialer.Control = lantcp.Control(0)
	return lantcp.Dial(ctx, dialer, remote.String())
}

// connectFirst is connect, but after lagAfter it also dials two of the rivals, and fails with overtaken if one of them is
// quicker. The rival's connection is not used, because http.Transport would pool it under the wrong address.
func connectFirst(ctx context.Context, remote netip.AddrPort, within time.Duration, rivals []*endpoint) (net.Conn, error) {
	if len(rivals) < 2 { // they include remote
		return connect(ctx, remote, within)
	}
	var racing sync.WaitGroup
	defer racing.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	racing.Go(func() {
		if !retry.Sleep(ctx, lagAfter) {
			return
		}
		left := maxAttempts - 1
		for _, rival := range rivals {
			if left == 0 || rival.remote == remote || !rival.prompt() {
				continue
			}
			left--
			racing.Go(func() {
				if conn, err := connect(ctx, rival.remote, within); err == nil {
					_ = conn.Close() // nothing was sent
					cancel(overtaken{rival})
				}
			})
		}
	})
	conn, err := connect(ctx, remote, within)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return conn, err
}
