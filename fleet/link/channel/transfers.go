package channel

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	// transferLinger bridges the gaps between the requests of one backup or download, and between reads on a thin uplink.
	transferLinger = 10 * time.Second
	// trickleBytesPerSecond is over three times telemetry's default budget, so a long transfer holds back only a backlog.
	trickleBytesPerSecond = 2 << 10
	// longestTrickle keeps the newest sample within the five minutes that a Prometheus query looks back.
	longestTrickle = time.Minute
)

// transfers knows whether a backup or a blob is crossing the uplink, so that telemetry can wait for it.
type transfers struct{ moved atomic.Pointer[time.Time] }

func (t *transfers) active() bool {
	moved := t.moved.Load()
	return moved != nil && time.Since(*moved) < transferLinger
}

// watch returns a body whose progress counts as a transfer.
func (t *transfers) watch(body io.ReadCloser) io.ReadCloser {
	if body == nil || body == http.NoBody {
		return body
	}
	return watchedBody{body, t}
}

type watchedBody struct {
	io.ReadCloser
	transfers *transfers
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		now := time.Now()
		b.transfers.moved.Store(&now)
	}
	return n, err
}

// run sends a request whose bodies count as a transfer.
func (t *transfers) run(via http.RoundTripper, r *http.Request) (*http.Response, error) {
	watched := *r
	watched.Body = t.watch(r.Body)
	answer, err := via.RoundTrip(&watched)
	if err == nil {
		answer.Body = t.watch(answer.Body)
	}
	return answer, err
}

// runBehind sends a request once no transfer is active, or once it has waited as long as a trickle would take. It waits
// before the request and not within it, because the hub reserves memory for a body while it reads.
func (t *transfers) runBehind(via http.RoundTripper, r *http.Request) (*http.Response, error) {
	for left := min(time.Duration(r.ContentLength/trickleBytesPerSecond)*time.Second, longestTrickle); left > 0 && t.active(); left -= time.Second {
		if !retry.Sleep(r.Context(), time.Second) {
			_ = r.Body.Close() // as a RoundTripper must
			return nil, context.Cause(r.Context())
		}
	}
	return via.RoundTrip(r)
}
