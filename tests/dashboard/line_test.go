package dashboard_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// cable is the line between the hub and its browsers. What is cut looks open at both ends.
type cable struct {
	lines  atomic.Int32 // streams of events so far
	dead   atomic.Int32 // those of them that were cut
	newest atomic.Int64 // when the last one began, UnixNano
}

// age is how long the last stream has lasted: 0 before the first, which a page opens after it is drawn.
func (c *cable) age() time.Duration {
	if c.lines.Load() == 0 {
		return 0
	}
	return time.Since(time.Unix(0, c.newest.Load()))
}

func (c *cable) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/ui/events" {
			c.newest.Store(time.Now().UnixNano())
			w = &cutWriter{w, c, c.lines.Add(1)}
		}
		next.ServeHTTP(w, r)
	})
}

type cutWriter struct {
	http.ResponseWriter
	cable *cable
	line  int32
}

func (w *cutWriter) Write(p []byte) (int, error) {
	if w.line <= w.cable.dead.Load() {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController through.
func (w *cutWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// A line that is quiet because nothing happens stays; one that dies without a word is noticed, and another takes its place.
func TestLineThatDiesSilently(t *testing.T) {
	tier.Full(t, 20*time.Second, tier.Browser)
	const faster = 10 // than in life: both the hub and the clock of the page
	var c cable
	hub, base := previewEvery(t, 50, 500*time.Millisecond/faster, c.wrap)
	p := open(t, base, 1200, 800)
	p.must(p.SignIn(base+"/ui/", dashboardtest.Admin))
	p.await(drawn)
	p.must(p.Eval(fmt.Sprintf(`(() => { const real = setTimeout; window.setTimeout = (f, ms, ...more) => real(f, ms / %d, ...more); })()`, faster), nil))
	// Chromium ends lines when an interface of this machine comes or goes. One of them lasts for twice as long as the page waits for a word.
	for end := time.Now().Add(time.Minute); c.age() < 80*time.Second/faster; <-time.After(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("the page has given up %d lines on which nothing happened", c.lines.Load())
		}
	}
	p.must(p.Eval(`new MutationObserver(() => { window.said ??= document.querySelector(".line-state").textContent; }).observe(document.querySelector(".line-state"), {attributes: true})`, nil))
	c.dead.Store(c.lines.Load())
	p.await(`window.said === "no connection to the hub"`)
	p.await(`document.querySelector(".line-state").textContent === "live"`)
	hub.Fleet.Remove(well())
	p.await(`document.querySelector("#shown").textContent === "49 sites"`)
}
