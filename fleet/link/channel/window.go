package channel

import (
	"sync"
	"time"
)

const (
	// maxWindowBytes fills 300 Mbit/s at 100 ms, and bounds what a cut uplink loses in flight.
	maxWindowBytes = 4 << 20
	// grantBytes is the least credit that is worth a packet, as in yamux.
	grantBytes = windowBytes / 2
	// windowGain is a download's window in bandwidth-delay products. The excess over 1 finds spare bandwidth. On a full
	// uplink the excess queues, and delays other traffic by that share of a round trip.
	windowGain = 1.75
	// slowRoundTrips end a sample early, so that a wide window shrinks soon after the uplink has slowed down.
	slowRoundTrips = 8
)

// pathEstimate is what a connection's streams have measured. TCP's own estimates would end at a proxy.
type pathEstimate struct {
	mu        sync.Mutex
	roundTrip time.Duration // the shortest wait for a response
	sizeBytes int           // the last window of a download
	sizedAt   time.Time
}

// observe takes one wait for a response, and returns the shortest.
func (p *pathEstimate) observe(wait time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.roundTrip = min(p.roundTrip, wait)
	return p.roundTrip
}

func (p *pathEstimate) setSize(sizeBytes int, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sizeBytes, p.sizedAt = sizeBytes, now
}

// firstSize lets the next range or layer start at full speed.
func (p *pathEstimate) firstSize(now time.Time) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.sizedAt) > transferLinger {
		return windowBytes
	}
	return p.sizeBytes
}

// window decides how much the hub may send on one of a site's streams. Only a download's window ever grows.
type window struct {
	path *pathEstimate

	mu          sync.Mutex
	sizeBytes   int
	unreadBytes int       // granted, and not read yet
	opened      time.Time // zero once a response has begun, and for a stream that the hub has opened
	roundTrip   time.Duration
	budget      *Budget // nil unless the stream is a download
	sampleBytes int
	sampleStart time.Time
}

func newWindow(path *pathEstimate) *window {
	return &window{path: path, sizeBytes: windowBytes, unreadBytes: windowBytes}
}

// startDownload returns the credit to send before the request.
func (w *window) startDownload(budget *Budget, now time.Time) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.budget, w.sizeBytes = budget, w.path.firstSize(now)
	return w.credit()
}

// read accounts for n bytes, and returns the credit to send, if any.
func (w *window) read(n int, now time.Time) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unreadBytes -= n
	if !w.opened.IsZero() {
		w.roundTrip = w.path.observe(now.Sub(w.opened))
		w.opened, w.sampleStart = time.Time{}, now
	}
	if w.budget != nil {
		w.sample(n, now)
	}
	return w.credit()
}

// sample measures the rate over two windows. A single window may have been buffered, and then reads at any speed.
func (w *window) sample(n int, now time.Time) {
	w.sampleBytes += n
	elapsed := now.Sub(w.sampleStart)
	slowed := w.sizeBytes > windowBytes && elapsed > slowRoundTrips*w.roundTrip
	if elapsed <= 0 || (w.sampleBytes < 2*w.sizeBytes && !slowed) {
		return
	}
	perRoundTrip := float64(w.sampleBytes) * w.roundTrip.Seconds() / elapsed.Seconds()
	w.sizeBytes = int(min(max(windowGain*perRoundTrip, windowBytes), maxWindowBytes))
	w.sampleBytes, w.sampleStart = 0, now
	w.path.setSize(w.sizeBytes, now)
}

func (w *window) credit() int {
	if w.budget != nil && w.budget.perSecond.Load() > 0 { // a window arrives at the uplink's speed, whatever the budget
		w.sizeBytes = windowBytes
	}
	credit := w.sizeBytes - w.unreadBytes
	if credit < grantBytes {
		return 0
	}
	w.unreadBytes += credit
	return credit
}
