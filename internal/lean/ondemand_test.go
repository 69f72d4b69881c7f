package lean_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/lean"
)

func TestOnDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		builds := 0
		handler := lean.OnDemand(time.Minute, func() http.Handler {
			builds++
			return http.RedirectHandler(fmt.Sprint("/build/", builds), http.StatusFound)
		})
		expect := func(when, want string) {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
			if got := w.Header().Get("Location"); got != want {
				t.Errorf("%s: served by %s, want %s", when, got, want)
			}
		}
		if builds != 0 {
			t.Fatal("built before the first request")
		}
		var requests sync.WaitGroup
		for range 8 {
			requests.Go(func() { expect("concurrent first requests", "/build/1") })
		}
		requests.Wait()
		for range 3 {
			time.Sleep(59 * time.Second)
			expect("in steady use", "/build/1")
		}
		time.Sleep(61 * time.Second)
		expect("after a pause", "/build/2")
	})
}
