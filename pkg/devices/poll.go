package devices

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
)

// A cycle ends at its first unanswered request, so a dead device costs a shared line one timeout, however many
// properties it has. The unanswered property moves to the end of the next cycle, where it holds up no other.
const (
	// lostAfter misses in a row are more than a lost packet.
	lostAfter = 2
	// ignoredAfter misses in a row, a property of a device that answers is asked for only now and then.
	ignoredAfter = 3
	// maxQueueWait bounds how long a slow line can keep a value good.
	maxQueueWait = 10 * time.Minute
)

// polling is the record of the requests for one property.
type polling struct {
	misses               int
	missErr              error
	answeredIn, missedIn int  // numbers of cycles
	lost                 bool // from lostAfter misses of the property, or silent cycles of the device, to the next answer
}

// beginCycle returns the properties to read, those first that are most likely to be answered.
func (t *twin) beginCycle() (*plan, []device.Property) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cycles++
	order := slices.Clone(t.plan.readable)
	withoutLimit := func(p device.Property) int {
		if p.Limit == nil {
			return 1
		}
		return 0
	}
	withoutCommand := func(p device.Property) int {
		if w := t.writes[p.Name]; w != nil && w.State == Pending && !w.Standing {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(order, func(a, b device.Property) int {
		x, y := t.readings[a.Name], t.readings[b.Name]
		return cmp.Or(x.misses-y.misses, x.missedIn-y.missedIn, withoutCommand(a)-withoutCommand(b),
			y.answeredIn-x.answeredIn, withoutLimit(a)-withoutLimit(b))
	})
	return t.plan, order
}

// rests reports whether to skip a property that the device ignores, because the last miss was less than period ago.
func (t *twin) rests(name string, period time.Duration, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.readings[name]
	return r != nil && r.misses >= ignoredAfter && t.answeredIn == t.cycles && now.Sub(t.missedAt) < period
}

// answered is called under t.mu.
func (t *twin) answered(r *reading) {
	if t.silentCycles >= lostAfter { // the misses during an outage say nothing about single properties
		for _, other := range t.readings {
			other.misses, other.missedIn = 0, 0
		}
	}
	t.silence, t.silentCycles, t.answeredIn = nil, 0, t.cycles
	r.polling = polling{answeredIn: t.cycles}
}

// missed notes the unanswered request that ends a cycle, and reports whether the next cycle should follow at once.
func (t *twin) missed(name string, err error, now time.Time) (again bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.missedAt = now; t.answeredIn != t.cycles {
		t.silence, t.silentCycles = err, t.silentCycles+1
	}
	if r := t.readings[name]; r != nil {
		r.misses, r.missedIn, r.missErr = min(r.misses+1, ignoredAfter), t.cycles, err
		again = r.misses < lostAfter
	}
	for _, r := range t.readings {
		r.lost = r.lost || max(r.misses, t.silentCycles) >= lostAfter
	}
	return again
}

// staleAfter lets one cycle fail, and leaves half a cycle for the news to reach the status.
func (p *plan) staleAfter() time.Duration { return p.spec.Interval() * 5 / 2 }

// overdue reports whether an answer should have come since a time. A property that only waits for its turn on a slow
// line is not overdue. This is evaluated whenever somebody looks, so a driver that hangs cannot leave a value good.
func (t *twin) overdue(r *reading, since, now time.Time) bool {
	due := since.Add(t.plan.staleAfter())
	return !now.Before(due) && (r.lost || now.Sub(due) > maxQueueWait || !t.line.covers(due, now))
}

func (t *twin) fresh(r *reading, now time.Time) bool {
	return !r.readAt.IsZero() && !t.overdue(r, r.readAt, now)
}

// activity is the latest period in which a link made requests without a break.
type activity struct {
	mu          sync.Mutex
	from, until time.Time
}

// begin notes a request to a device. The margin is for dialling, for repeats and for the wait for a quiet line.
func (a *activity) begin(p *plan, now time.Time) {
	if p.spec.MQTT != nil { // such devices wait for no turn
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.After(a.until) {
		a.from = now
	}
	a.until = now.Add(20*time.Second + 8*(p.spec.Timeout()+p.spec.Pause()))
}

func (a *activity) covers(from, until time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !from.Before(a.from) && until.Before(a.until)
}
