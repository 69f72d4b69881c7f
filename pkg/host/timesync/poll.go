package timesync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// Intervals between two requests to one server. RFC 4330, section 10, forbids less than 15 s and asks for exponential
// backoff while a server is silent.
const (
	firstRetry  = 16 * time.Second
	maxRetry    = 1024 * time.Second
	ntpInterval = 64 * time.Second
	// maxInterval bounds what repeated RATE answers can demand; it is NTP's longest poll interval.
	maxInterval = 36 * time.Hour
	// hubInterval is long because each request costs the hub a TLS handshake, for every server of the fleet.
	hubInterval = time.Hour
)

// KissError is a Kiss-o'-Death: a server's request to be asked less often or not at all.
type KissError struct{ Code string }

func (e KissError) Error() string {
	return fmt.Sprintf("the server answers with Kiss-o'-Death %q", e.Code)
}

// kissDetector recognises a Kiss-o'-Death before the library rejects it for its timestamps, which RFC 5905 leaves
// undefined in such a packet. The packet must echo the request's random timestamp, or anyone could silence a server.
type kissDetector struct{ nonce []byte }

const ntpHeaderBytes = 48

func (k *kissDetector) ProcessQuery(query *bytes.Buffer) error {
	k.nonce = bytes.Clone(query.Bytes()[40:ntpHeaderBytes])
	return nil
}

func (k *kissDetector) ProcessResponse(packet []byte) error {
	if len(packet) < ntpHeaderBytes || packet[1] != 0 || !bytes.Equal(packet[24:32], k.nonce) {
		return nil
	}
	return KissError{Code: string(bytes.TrimRight(packet[12:16], "\x00"))}
}

// Poller limits how often sources outside the site are asked, however often a Watcher runs a round. The zero value is
// ready for use. Its state is per source name and lasts until the process ends.
type Poller struct {
	mu      sync.Mutex
	sources map[string]*polled
}

// Limit returns source with a lower bound on the time between its requests. In between, the returned Source repeats
// the last outcome.
func (p *Poller) Limit(source Source, interval time.Duration) Source {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sources == nil {
		p.sources = map[string]*polled{}
	}
	if p.sources[source.Name()] == nil {
		p.sources[source.Name()] = &polled{Source: source, interval: interval}
	}
	return p.sources[source.Name()]
}

// denied reports those of the named sources that have refused this node for good.
func (p *Poller) denied(names []string) (problems []error) {
	p.mu.Lock()
	sources := maps.Clone(p.sources)
	p.mu.Unlock()
	for _, name := range slices.Sorted(slices.Values(names)) {
		if s := sources[name]; s != nil {
			if state := s.snapshot(); state.denied {
				problems = append(problems, remedy.Wrap(fmt.Errorf("%w; it is not asked again", state.err),
					"name another NTP server, or restart atoll once this one admits the node"))
			}
		}
	}
	return problems
}

type polled struct {
	Source
	interval time.Duration // after an answer; only Ask changes it

	mu    sync.Mutex
	state pollState
}

type pollState struct {
	asked  time.Time // with a monotonic reading
	wait   time.Duration
	missed int  // queries since the last answer
	slowed bool // the server has sent RATE
	denied bool
	sample Sample
	err    error
}

func (p *polled) snapshot() pollState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// Ask must not be called concurrently.
func (p *polled) Ask(ctx context.Context) (Sample, error) {
	s := p.snapshot()
	if age := time.Since(s.asked); s.denied || age < s.wait {
		// The wall clock may have been set since, and the monotonic clock may have drifted or been slewed.
		s.sample.Offset -= time.Now().Round(0).Sub(s.asked.Round(0)) - age
		s.sample.Bound += age / 1000
		return s.sample, s.err
	}
	s.sample, s.err = p.Source.Ask(ctx)
	s.asked = time.Now()
	var kiss KissError
	switch errors.As(s.err, &kiss); {
	case s.err == nil:
		s.missed, s.wait = 0, p.interval
	case kiss.Code == "DENY" || kiss.Code == "RSTR":
		s.denied = true
	case kiss.Code == "RATE":
		// Doubling starts from the Watcher's own pace, or the first steps would change nothing.
		p.interval = min(2*max(p.interval, later), maxInterval)
		s.slowed, s.wait = true, p.interval
	case s.slowed:
		s.wait = p.interval
	default:
		s.wait = retry.Exact(firstRetry, maxRetry, s.missed) // jitter would undercut NTP's minimum poll interval
		s.missed++
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state = s
	return s.sample, s.err
}
