package replicator

import (
	"sync"
	"time"

	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/volume/engine"
)

const (
	// troubleAfter is how long a request may wait before that counts against this server.
	troubleAfter = 2 * time.Second
	// stalledAfter outlasts the wait with which a volume drops a lost copy.
	stalledAfter = 2 * engine.DefaultTimeout
)

// progress measures how long requests of one kind have waited without any of them ending.
type progress struct {
	mu    sync.Mutex
	open  int
	since time.Time
}

func (p *progress) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == 0 {
		p.since = time.Now()
	}
	p.open++
}

func (p *progress) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open--
	if p.open > 0 {
		p.since = time.Now()
	}
}

func (p *progress) waited() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == 0 {
		return 0
	}
	return time.Since(p.since)
}

func (e *running) waited() time.Duration {
	return max(e.reads.waited(), e.writes.waited(), e.flushes.waited())
}

// timedVolume is an engine as its block device uses it.
type timedVolume struct{ *running }

func (v timedVolume) ReadAt(p []byte, offset int64) (int, error) {
	v.reads.begin()
	defer v.reads.end()
	return v.Engine.ReadAt(p, offset)
}

func (v timedVolume) WriteAt(p []byte, offset int64) (int, error) {
	v.writes.begin()
	defer v.writes.end()
	return v.Engine.WriteAt(p, offset)
}

func (v timedVolume) Flush() error {
	v.flushes.begin()
	defer v.flushes.end()
	return v.Engine.Flush()
}

// volumeTrouble reports requests that wait for this server. Another server would lack a copy or space just as well.
func (r *replicator) volumeTrouble() fitness.Trouble {
	var waiting []*running
	r.mu.Lock()
	for _, v := range r.volumes {
		if v.engine != nil && v.engine.waited() > troubleAfter {
			waiting = append(waiting, v.engine)
		}
	}
	r.mu.Unlock()
	for _, e := range waiting {
		state, waited := e.State(), e.waited()
		if waited > troubleAfter && (state.Phase == engine.Serving || state.Reason == engine.NoDatastore || isolated(state, r.node)) {
			return fitness.Trouble{
				Cause: "its replicated volumes do not make progress", Delay: waited, Symptom: true,
				Remedy: "run `sudo atoll status` there; check its disk and link, and restart the machine",
			}
		}
	}
	return fitness.Trouble{}
}

// isolated reports whether an engine reaches neither of two other copies, which may well reach each other.
func isolated(state engine.State, node string) bool {
	unreachable := 0
	for _, c := range state.Copies {
		if c.Node != node && c.Health == engine.Unreachable {
			unreachable++
		}
	}
	return unreachable >= 2
}
