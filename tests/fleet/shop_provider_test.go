package fleet_test

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"
)

// paymentProvider approves the shop's sales. It listens on the router, so that it and the uplink fail separately.
type paymentProvider struct {
	t   *testing.T
	url string

	mu      sync.Mutex
	down    bool
	refused map[string]bool // by key
	lastKey string
	// flaky makes one trade check in twenty fail at random.
	flaky                bool
	checks, failedChecks int
}

func (s *shop) startProvider() *paymentProvider {
	router, err := s.site.RouterPID()
	noError(s.t, err)
	listener := listenerIn(s.t, router, net.JoinHostPort(s.lanAddress(1).String(), "0"))
	p := &paymentProvider{t: s.t, url: "http://" + listener.Addr().String(), refused: map[string]bool{}}
	server := &http.Server{Handler: p, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(func() { _ = server.Close() })
	return p
}

func (p *paymentProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastKey = r.Header.Get("Payment-Key")
	isCheck := r.URL.Path == "/charge/0"
	if isCheck {
		p.checks++
	}
	switch {
	case p.flaky && isCheck && rand.IntN(20) == 0:
		p.failedChecks++
		w.WriteHeader(http.StatusServiceUnavailable)
	case p.down:
		w.WriteHeader(http.StatusServiceUnavailable)
	case p.refused[p.lastKey]:
		w.WriteHeader(http.StatusUnauthorized)
	}
}

func (p *paymentProvider) setDown(down bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.down = down
}

func (p *paymentProvider) beFlaky() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flaky, p.checks = true, 0
}

func (p *paymentProvider) countChecks() (failed, all int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failedChecks, p.checks
}

func (p *paymentProvider) setRefused(key string, refused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refused[key] = refused
}

// awaitKey shows which till runs while no sale succeeds and the uplink is cut.
func (p *paymentProvider) awaitKey(key string) {
	p.t.Helper()
	eventually(p.t, 2*time.Minute, "a payment with the key "+key, func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.lastKey != key {
			return errors.New("the last had the key " + p.lastKey)
		}
		return nil
	})
}
