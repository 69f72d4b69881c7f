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

// A browser's tabs share six connections to the hub, so a hidden tab must not keep one.
func TestHiddenTabFreesItsConnection(t *testing.T) {
	tier.Full(t, 10*time.Second, tier.Browser)
	var streams, opened atomic.Int32
	hub, base := previewWith(t, 50, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/ui/events" {
				streams.Add(1)
				opened.Add(1)
				defer streams.Add(-1)
			}
			next.ServeHTTP(w, r)
		})
	})
	awaitStreams := func(want, atLeastOpened int32) {
		t.Helper()
		for end := time.Now().Add(time.Minute); streams.Load() != want || opened.Load() < atLeastOpened; <-time.After(20 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%d streams are open, want %d", streams.Load(), want)
			}
		}
	}
	const setHidden = `Object.defineProperty(document, "hidden", {value: %t, configurable: true}).dispatchEvent(new Event("visibilitychange"))`
	p := open(t, base, 1200, 800)
	p.signIn(dashboardtest.Admin)
	awaitStreams(1, 1)
	p.must(p.Eval(`{ const real = setTimeout; window.setTimeout = (f, ms) => real(f, ms === 30000 ? 500 : ms); } true`, nil))
	p.must(p.Eval(fmt.Sprintf(setHidden, true), nil))
	awaitStreams(0, 2) // the second refreshes the title
	hub.Fleet.Remove(well())
	p.must(p.Eval(fmt.Sprintf(setHidden, false), nil))
	p.await(`document.querySelector("#shown").textContent === "49 sites"`)
	awaitStreams(1, 3)
}
