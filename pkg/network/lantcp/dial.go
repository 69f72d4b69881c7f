package lantcp

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"

	"github.com/atollhq/atoll/internal/retry"
)

// attempts are all lost with a chance of 1 in 100,000 if each direction loses a tenth of its packets.
const attempts = 7

// Dial connects without the second that the kernel waits after a lost SYN, which no socket option shortens. While there
// is no answer it starts further attempts, 50 ms apart. The first result counts.
func Dial(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
	return race(ctx, d, address, func() {})
}

// Answers reports whether the host's kernel accepts or refuses a connection within 350 ms. It does so however busy the
// listening process is. A failure on this host, such as a lack of descriptors, says nothing against the other.
func Answers(ctx context.Context, address string) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The wait ends by the count of attempts and not by a deadline, which would also pass while this process is paused.
	conn, err := race(ctx, &net.Dialer{}, address, cancel)
	if err == nil {
		_ = conn.Close() // nothing was sent
		return true
	}
	return ctx.Err() == nil && !errors.Is(err, syscall.EHOSTUNREACH) && !errors.Is(err, syscall.ENETUNREACH)
}

// race calls unanswered if the last attempt has had its time without any result.
func race(ctx context.Context, d *net.Dialer, address string, unanswered func()) (conn net.Conn, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first sync.Once
	var dialling sync.WaitGroup
	attempt := func() {
		c, failure := d.DialContext(ctx, "tcp", address)
		first.Do(func() {
			conn, err, c = c, failure, nil
			cancel()
		})
		if c != nil {
			_ = c.Close() // nothing was sent
		}
	}
	for left := attempts; ; left-- {
		if left == 0 {
			unanswered()
			break
		}
		dialling.Go(attempt)
		if !retry.Sleep(ctx, retransmitAfter) {
			break
		}
	}
	dialling.Wait()
	return conn, err
}
