package channel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/pathmtu"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// suspiciousDeaths are sessions in a row that went silent. Their handshakes may just have fitted the path.
const suspiciousDeaths = 2

// segments chooses the MSS for the hub. A TLS handshake fills packets in both directions, so an MTU black hole shows as
// a connection that opens and then stalls. So does an overloaded hub, where the wrong guess costs only headers.
type segments struct {
	mu        sync.Mutex
	limit     pathmtu.MSS
	deaths    int
	confirmed bool // full packets have stalled while a session with small ones was open
}

func (s *segments) size() pathmtu.MSS {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limit == 0 && s.deaths >= suspiciousDeaths {
		return pathmtu.Tunnel
	}
	return s.limit
}

// stalled tries the next size. If not even the least one helps, the size was not the cause.
func (s *segments) stalled() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = map[pathmtu.MSS]pathmtu.MSS{0: pathmtu.Tunnel, pathmtu.Tunnel: pathmtu.Least}[s.limit]
}

// ended takes the error that ended a session. The site closes a connection whose ping or write times out.
func (s *segments) ended(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed = false
	if cause == nil || errors.Is(cause, net.ErrClosed) || isTimeout(cause) {
		s.deaths++
	} else {
		s.deaths = 0
	}
}

func (s *segments) limited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit != 0
}

func (s *segments) probed(stalled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed = stalled
	if !stalled {
		s.limit = 0
	}
}

func (s *segments) blackHole() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.confirmed {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("the uplink drops large packets without ICMP (an MTU black hole); "+
		"the site reaches the hub with segments of %d bytes", s.limit), pathmtu.Remedy)
}

func isTimeout(err error) bool {
	failure, ok := errors.AsType[net.Error](err)
	return (ok && failure.Timeout()) || errors.Is(err, context.DeadlineExceeded)
}

// watchStall returns a context for a request, and a test for a timeout after the TCP connection had opened.
func watchStall(ctx context.Context) (context.Context, func(error) bool) {
	var opened atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeStart: func() { opened.Store(true) }})
	return ctx, func(err error) bool { return opened.Load() && isTimeout(err) }
}

// watchBlackHole tests full packets during a session that uses small ones, until full packets pass.
func (c *Client) watchBlackHole(ctx context.Context) {
	pauses := retry.Backoff{First: 30 * time.Second, Max: time.Hour}
	for c.segments.limited() {
		traced, stalled := watchStall(ctx)
		err := c.probeFullPackets(traced)
		if err == nil || stalled(err) {
			c.segments.probed(err != nil)
		}
		if !pauses.Wait(ctx) {
			return
		}
	}
}

func (c *Client) probeFullPackets(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	id, err := c.cfg.Identity()
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, cmp.Or(id.URL, c.cfg.URL)+wire.PathAddress, nil)
	if err != nil {
		return err
	}
	transport := c.hubTransport(id, 0)
	defer transport.CloseIdleConnections()
	request.Close = true
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	return answer.Body.Close()
}
