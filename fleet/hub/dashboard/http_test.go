package dashboard_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
)

// browserOf signs in and returns a function that asks for a path as that browser would.
func browserOf(t *testing.T, d *dashboard.Dashboard, token string) func(w http.ResponseWriter, path string) {
	t.Helper()
	login := httptest.NewRequest(http.MethodPost, "https://hub.example/ui/login", strings.NewReader(`{"token":"`+token+`"}`))
	login.Header.Set("Origin", "https://hub.example")
	w := httptest.NewRecorder()
	d.ServeHTTP(w, login)
	if w.Code != http.StatusOK {
		t.Fatalf("sign in: %d %s", w.Code, w.Body)
	}
	cookies := w.Result().Cookies()
	return func(w http.ResponseWriter, path string) {
		r := httptest.NewRequest(http.MethodGet, "https://hub.example"+path, nil)
		for _, c := range cookies {
			r.AddCookie(c)
		}
		r.Header.Set("Accept-Encoding", "gzip")
		d.ServeHTTP(w, r)
	}
}

func serve(t *testing.T, now func() time.Time) (*dashboard.Dashboard, *dashboardtest.Hub) {
	t.Helper()
	hub := dashboardtest.New(50, now)
	d, err := dashboard.New(dashboard.Config{Fleet: hub.Fleet, Backend: hub, Sessions: dashboard.NewSessions(hub, now)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	return d, hub
}

// stuck is a browser that has asked and reads nothing until it is let go.
type stuck struct {
	*httptest.ResponseRecorder
	asked, goOn chan struct{}
}

func (s *stuck) Write(b []byte) (int, error) {
	close(s.asked)
	<-s.goOn
	return s.ResponseRecorder.Write(b)
}

// A browser that does not read its answer keeps no other one waiting.
func TestSlowBrowser(t *testing.T) {
	d, _ := serve(t, at(noon))
	ask := browserOf(t, d, dashboardtest.Admin)
	slow := &stuck{httptest.NewRecorder(), make(chan struct{}), make(chan struct{})}
	ended := make(chan struct{})
	go func() { ask(slow, "/ui/api/sites"); close(ended) }()
	defer func() { close(slow.goOn); <-ended }()
	<-slow.asked
	answered := make(chan int, 1)
	go func() {
		w := httptest.NewRecorder()
		ask(w, "/ui/api/sites")
		answered <- w.Body.Len()
	}()
	select {
	case n := <-answered:
		if n == 0 {
			t.Error("the second browser got nothing")
		}
	case <-time.After(time.Minute):
		t.Error("the second browser waits for the first")
	}
}

// A session ends after its time even when its token goes on, and is forgotten when the next one begins.
func TestSessionExpires(t *testing.T) {
	now := noon
	d, hub := serve(t, func() time.Time { return now })
	ask := browserOf(t, d, dashboardtest.Admin)
	status := func(path string) int {
		w := httptest.NewRecorder()
		ask(w, path)
		return w.Code
	}
	now = noon.Add(dashboard.SessionFor - time.Second)
	if got := status("/ui/api/sites"); got != http.StatusOK {
		t.Errorf("a second before its end: %d", got)
	}
	now = noon.Add(dashboard.SessionFor + time.Second)
	if got := status("/ui/api/sites"); got != http.StatusUnauthorized {
		t.Errorf("a second after its end: %d", got)
	}
	if got := status("/ui/api/session"); got != http.StatusNoContent {
		t.Errorf("who is signed in, after its end: %d", got)
	}
	ask = browserOf(t, d, dashboardtest.Admin)
	for range 5 { // a screen on a wall asks now and then
		now = now.Add(dashboard.SessionFor * 2 / 3)
		if got := status("/ui/api/session"); got != http.StatusOK {
			t.Errorf("a session in use ends: %d", got)
		}
	}
	now = now.Add(dashboard.SessionFor + time.Second)
	browserOf(t, d, dashboardtest.Operator)
	if kept, err := hub.All(t.Context()); err != nil || len(kept) != 1 {
		t.Errorf("%d sessions are kept, want the new one alone: %v", len(kept), err)
	}
}

// counted is a browser's end of a stream: it counts what arrives.
type counted struct {
	*httptest.ResponseRecorder
	mu     sync.Mutex
	n      int
	events chan int
}

func (c *counted) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n += len(b)
	return len(b), nil
}

func (c *counted) Flush() {
	c.mu.Lock()
	n := c.n
	c.mu.Unlock()
	select {
	case c.events <- n:
	default:
	}
}

// TestChangesAreSmall: while a release spreads something changes twice a second, for hours, also on a phone's line.
func TestChangesAreSmall(t *testing.T) {
	hub := dashboardtest.New(2000, at(noon))
	d, err := dashboard.New(dashboard.Config{Fleet: hub.Fleet, Backend: hub, Sessions: dashboard.NewSessions(hub, at(noon)), Every: 10 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	ask := browserOf(t, d, dashboardtest.Admin)
	c := &counted{ResponseRecorder: httptest.NewRecorder(), events: make(chan int, 1)}
	seen := hub.Fleet.Columns(&dashboard.Viewer{})
	go ask(c, fmt.Sprintf("/ui/events?after=%s.%d", seen.Epoch, seen.Seq))
	first := <-c.events
	const changes = 20
	last := first
	for i := range changes {
		s := dashboardtest.Site(i+1, noon)
		s.Message, s.AppsFailed = fmt.Sprintf("pos: fails in a new way %d", i), 1
		hub.Fleet.Put(s)
		last = <-c.events
	}
	if each := (last - first) / changes; each > 1000 {
		t.Errorf("a change of one site takes %d bytes", each)
	} else {
		t.Logf("the first board takes %d bytes, a change %d", first, each)
	}
}
