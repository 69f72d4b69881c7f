package dashboard_test

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A page whose polls get no answer, or an error, stops saying "live", and catches up afterwards.
func TestLineThatDiesSilently(t *testing.T) {
	tier.Full(t, 20*time.Second, tier.Browser)
	var stalled, refused atomic.Bool
	hub, base := previewWith(t, 50, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch poll := r.URL.Path == "/ui/events"; {
			case poll && stalled.Load():
				<-r.Context().Done()
			case poll && refused.Load():
				http.Error(w, "not now", http.StatusServiceUnavailable)
			default:
				next.ServeHTTP(w, r)
			}
		})
	})
	p := open(t, base, 1200, 800)
	p.Expect("503")
	p.signIn(dashboardtest.Admin)
	p.must(p.Eval(`{ const real = AbortSignal.timeout; AbortSignal.timeout = (ms) => real.call(AbortSignal, ms / 4); } true`, nil))
	for _, step := range []struct {
		fault        *atomic.Bool
		remove, left string
	}{{&stalled, "store-00001", "49 sites"}, {&refused, "store-00002", "48 sites"}} {
		step.fault.Store(true)
		p.await(`document.querySelector(".line-state").dataset.state === "off" && !` + says(".line-state", "live"))
		hub.Fleet.Remove(step.remove)
		step.fault.Store(false)
		p.await(says(".line-state", "live") + " && " + says("#shown", step.left))
	}
}
