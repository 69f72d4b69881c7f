package proxy

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/internal/contract/traffic"
)

// keepRemoved is how long a route's counts outlast the route, so that its last requests are reported too.
const keepRemoved = 10 * time.Minute

// tally is what the rules of one traffic.Route share, from one table to the next.
type tally struct {
	requests     [traffic.Statuses]atomic.Uint64
	buckets      [len(traffic.Bounds) + 1]atomic.Uint64
	waitedMicros atomic.Uint64

	// Guarded by Proxy.mu.
	since   time.Time
	removed time.Time // zero while the table has the route
}

type tallies map[traffic.Route]*tally

// use returns the tally of a route that the newest table has.
func (all tallies) use(r traffic.Route) *tally {
	if all[r] == nil {
		all[r] = &tally{}
	}
	all[r].removed = time.Time{}
	return all[r]
}

// removeAll precedes the compilation of a table, which uses the routes that stay.
func (all tallies) removeAll(now time.Time) {
	for r, t := range all {
		if t.removed.IsZero() && r != (traffic.Route{}) {
			t.removed = now
		}
	}
}

// Requests returns the counts of the routes that have had a request, in no order.
func (p *Proxy) Requests() (all []traffic.Counts) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for r, t := range p.tallies {
		if !t.removed.IsZero() && now.Sub(t.removed) > keepRemoved {
			delete(p.tallies, r)
			continue
		}
		c := traffic.Counts{Route: r, WaitedMicros: t.waitedMicros.Load()}
		for i := range c.Requests {
			c.Requests[i] = t.requests[i].Load()
		}
		for i := range c.Buckets {
			c.Buckets[i] = t.buckets[i].Load()
		}
		if c.Requests == [traffic.Statuses]uint64{} {
			continue
		}
		if t.since.IsZero() {
			t.since = now
		}
		c.Since = t.since.UTC()
		all = append(all, c)
	}
	return all
}

// Continue makes the proxy count on from its predecessor's counts. Call it before the first Apply.
func (p *Proxy) Continue(counts []traffic.Counts) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range counts {
		t := p.tallies.use(c.Route)
		t.since = c.Since
		t.waitedMicros.Store(c.WaitedMicros)
		for i, n := range c.Requests {
			t.requests[i].Store(n)
		}
		for i, n := range c.Buckets {
			t.buckets[i].Store(n)
		}
	}
}

// progress is what an exchange has to remember in order to be counted.
type progress struct {
	began   time.Duration // since Proxy.started; a third of the size of a time.Time, and one clock less to read
	code    uint16        // of the response; zero before its header
	whole   bool          // the response has been passed on to its end
	counted bool
}

// beginCounting leaves out trade checks. They go on all night, and would pass a release that no customer has tried.
func (x *exchange) beginCounting() {
	agent := x.request.Header["User-Agent"]
	x.began, x.counted = time.Since(x.proxy.started), len(agent) > 0 && agent[0] == serviceimport.TradeCheckAgent
}

func (x *exchange) tally() *tally {
	if x.rule == nil {
		return x.proxy.unrouted
	}
	return x.rule.tally
}

// responded notes the response's status code, and how long the client has waited for it.
func (x *exchange) responded(code int) {
	if x.code = uint16(code); x.counted {
		return
	}
	waited, bucket := time.Since(x.proxy.started)-x.began, 0
	for bucket < len(traffic.Bounds) && waited > traffic.Bounds[bucket] {
		bucket++
	}
	t := x.tally()
	t.buckets[bucket].Add(1)
	t.waitedMicros.Add(uint64(waited.Microseconds()))
}

// backendResponded counts a stream at once: it may last for hours, and either end may break it off without a fault.
func (x *exchange) backendResponded(response *http.Response) {
	x.responded(response.StatusCode)
	if response.ContentLength < 0 || response.StatusCode == http.StatusSwitchingProtocols {
		x.count(traffic.StatusOf(response.StatusCode))
	}
}

// finishCounting also runs when ReverseProxy panics, which is how it breaks a response off. A client that leaves during
// the body has been served: players and browsers do that all the time.
func (x *exchange) finishCounting() {
	if !x.whole && x.request.Context().Err() == nil {
		x.count(traffic.ServerError)
	} else {
		x.count(traffic.StatusOf(int(x.code)))
	}
}

func (x *exchange) count(status traffic.Status) {
	if x.counted {
		return
	}
	x.counted = true
	x.tally().requests[status].Add(1)
	if status.Failed() && x.rule != nil && x.proxy.FailureLog != nil {
		e := x.entry()
		// Nobody has asked for this log, so it also omits the user, and path parameters such as ;jsessionid.
		e.Path, _, _ = strings.Cut(e.Path, ";")
		e.Failure = status.String()
		x.proxy.FailureLog(e)
	}
}
