package lean

import (
	"net/http"
	"sync"
	"time"
)

// OnDemand returns a handler that calls build at the first request, and drops the result when no request has arrived
// for keep. It suits large documents that are rarely read. Requests that arrive during a build wait for that build.
func OnDemand(keep time.Duration, build func() http.Handler) http.Handler {
	return &onDemand{keep: keep, build: build}
}

type onDemand struct {
	keep  time.Duration
	build func() http.Handler

	mu      sync.Mutex
	handler http.Handler // nil until built, and after expiry
	expiry  *time.Timer
}

func (d *onDemand) ServeHTTP(w http.ResponseWriter, r *http.Request) { d.get().ServeHTTP(w, r) }

func (d *onDemand) get() http.Handler {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.handler == nil {
		d.handler = d.build()
	}
	if d.expiry != nil {
		d.expiry.Stop()
	}
	d.expiry = time.AfterFunc(d.keep, d.drop)
	return d.handler
}

func (d *onDemand) drop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.handler = nil
}
