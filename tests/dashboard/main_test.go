// Package dashboard_test looks at the dashboard with a real browser: every page and button, what changes while it is open, what it costs,
// and what it must not do. README.md lists the promises.
package dashboard_test

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/dashboard/browser"
)

// shots is where screenshots are kept.
const shots = "../../out/dashboard"

// preview serves a made-up fleet.
func preview(t *testing.T, sites int) (*dashboardtest.Hub, string) {
	t.Helper()
	return previewWith(t, sites, func(h http.Handler) http.Handler { return h })
}

func previewWith(t *testing.T, sites int, wrap func(http.Handler) http.Handler) (*dashboardtest.Hub, string) {
	t.Helper()
	hub := dashboardtest.New(sites, nil)
	sessions := dashboard.NewSessions(hub, nil)
	d, err := dashboard.New(dashboard.Config{Fleet: hub.Fleet, Backend: hub, Alerts: hub, Trail: hub, Sessions: sessions, Version: "test"})
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := browser.Certificate()
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/ui/", d)
	mux.Handle("/sites/", hub.Inside(sessions))
	mux.Handle("/v1/", hub.Enrolment())
	server := &http.Server{Handler: wrap(mux), ReadHeaderTimeout: 5 * time.Second, TLSConfig: certificate, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true) // as the hub, so that a browser has six connections
	ended := make(chan error, 1)
	go func() { ended <- server.ServeTLS(l, "", "") }()
	t.Cleanup(func() {
		d.Close()
		_ = server.Close()
		<-ended
	})
	return hub, "https://" + l.Addr().String()
}

// page is a browser of one test. What its console says is an error of the test, and so is every other host.
type page struct {
	t *testing.T
	*browser.Browser
	base string
}

func open(t *testing.T, base string, width, height int, otherHosts ...string) *page {
	t.Helper()
	if _, err := browser.Find(); err != nil {
		t.Skip(err)
	}
	b, err := browser.Open(t.Context(), width, height)
	if err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse(base)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, c := range b.Complaints() {
			t.Errorf("the browser says: %s", c)
		}
		for host := range b.Hosts() {
			if host != u.Host && !slices.Contains(otherHosts, host) {
				t.Errorf("a page asked the host %s", host)
			}
		}
		b.Close()
	})
	p := &page{t, b, base}
	p.must(b.Dark(false))
	return p
}

func (p *page) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *page) signIn(token string) {
	p.t.Helper()
	p.must(p.SignIn(p.base+"/ui/", token))
	p.await(drawn)
}

// drawn is true when all sites are on the screen.
const drawn = `performance.getEntriesByName("atoll:grid").length && document.querySelector(".sentence").textContent.length > 5`

func (p *page) await(expression string) {
	p.t.Helper()
	p.must(p.Await(expression))
}

// mostLive tells an event from the page's own poll, which comes every 15 s.
const mostLive = 10 * time.Second

// live awaits what an event is to bring: sooner than the page would have asked by itself.
func (p *page) live(expression string) {
	p.t.Helper()
	began := time.Now()
	p.await(expression)
	if took := time.Since(began); took > mostLive {
		p.t.Errorf("true after %s, the mark is %s: %s", took, mostLive, expression)
	}
}

// says is true when an element has a text in it.
func says(selector, text string) string {
	return fmt.Sprintf("document.querySelector(%q)?.textContent.includes(%q)", selector, text)
}

func (p *page) visit(path, wait string) {
	p.t.Helper()
	p.must(p.Go(p.base + path))
	p.await(wait)
}

func (p *page) text(selector string) string {
	p.t.Helper()
	var out string
	p.must(p.Eval(fmt.Sprintf("document.querySelector(%q)?.textContent ?? ''", selector), &out))
	return out
}

func (p *page) click(selector string) {
	p.t.Helper()
	p.await(fmt.Sprintf("document.querySelector(%q) && !document.querySelector(%q).disabled", selector, selector))
	p.must(p.Eval(fmt.Sprintf("document.querySelector(%q).click()", selector), nil))
}

// shot keeps a screenshot, and checks the page's accessibility.
func (p *page) shot(name string) {
	p.t.Helper()
	p.must(os.MkdirAll(shots, 0o755))
	p.must(p.Shot(filepath.Join(shots, name+".png")))
	p.checkAccessibility(name)
}
