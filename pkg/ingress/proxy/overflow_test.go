package proxy_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/internal/stream"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// importOf accepts first and connects second, as the fleet agent's listener does. While cut is set it stays silent.
func importOf(t *testing.T, app netip.AddrPort, cut *atomic.Bool) netip.AddrPort {
	socket, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	relay := func(client *net.TCPConn) {
		defer client.Close()
		if cut.Load() {
			_, _ = io.Copy(io.Discard, client)
		} else if remote, err := net.Dial("tcp", app.String()); err == nil {
			_, _, _ = stream.Join(remote, serviceimport.Confirming(client))
		}
	}
	go func() {
		for client, err := socket.AcceptTCP(); err == nil; client, err = socket.AcceptTCP() {
			go relay(client)
		}
	}()
	return netip.MustParseAddrPort(socket.Addr().String())
}

// peak is a proxy whose only local place is taken until release is called.
type peak struct {
	*fixture
	rule            route.Rule
	release         func()
	cut             atomic.Bool
	atShop, atCloud atomic.Int32 // requests received
}

func newPeak(t *testing.T, protocol route.Protocol) *peak {
	p := &peak{fixture: newFixture(t)}
	held, released, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	app := func(name string, received *atomic.Int32) netip.AddrPort {
		return server(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if r.URL.Path == "/hold" {
				close(held)
				<-released
				return
			}
			if received.Add(1); r.URL.Path == "/crash" {
				panic(http.ErrAbortHandler)
			}
			_, _ = fmt.Fprintf(w, "%s%s", name, body)
		})
	}
	imported := to(importOf(t, app("cloud", &p.atCloud), &p.cut))[0]
	imported.Protocol = protocol
	p.rule = route.Rule{Backends: to(app("shop", &p.atShop)), Overflow: &route.Overflow{Ingress: "shop/web", Above: 1, Backend: imported}}
	p.serve(p.rule)
	equal(t, "below the threshold", p.get("/").String(), "200 shop")
	// The place is freed just after the answer.
	p.rule.Overflow.Above = 2
	p.serve(p.rule)
	go func() {
		defer close(done)
		if response, err := http.Get(p.url() + "/hold"); err == nil {
			_ = response.Body.Close()
		}
	}()
	<-held
	p.rule.Overflow.Above = 1
	p.serve(p.rule) // a new table keeps the count
	p.release = sync.OnceFunc(func() { close(released); <-done })
	t.Cleanup(p.release)
	return p
}

func (p *peak) post() string {
	response, err := http.Post(p.url(), "text/plain", strings.NewReader(" sale"))
	return read(p.t, response, err).String()
}

func (p *peak) await(want string) {
	p.t.Helper()
	for deadline := time.Now().Add(patience); p.post() != want; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			p.t.Fatalf("no answer is %q", want)
		}
	}
}

func TestOverflow(t *testing.T) {
	for _, protocol := range []route.Protocol{route.HTTP1, route.H2C} {
		p := newPeak(t, protocol)
		equal(t, "above the threshold", p.post(), "200 cloud sale")
		equal(t, "a GET that fails at the other site", p.get("/crash").StatusCode, http.StatusBadGateway)
		equal(t, "requests at shop and cloud", fmt.Sprint(p.atShop.Load(), p.atCloud.Load()), "1 2")
		equal(t, "an upgrade", p.get("/", "Connection: upgrade", "Upgrade: websocket").String(), "200 shop")
		equal(t, "counts", fmt.Sprint(p.Overflows()), "[{shop/web 2 0 0 false}]")
		p.release()
		p.await("200 shop sale")
	}
}

func TestOverflowStaysAtTheSiteWhileTheImportIsSilentOrMissing(t *testing.T) {
	p := newPeak(t, route.HTTP1)
	equal(t, "before the cut", p.post(), "200 cloud sale")
	p.cut.Store(true)
	for range 3 {
		equal(t, "during the cut", p.post(), "200 shop sale")
	}
	equal(t, "counts", fmt.Sprint(p.Overflows(), p.atCloud.Load()), "[{shop/web 1 3 0 true}] 1")
	p.cut.Store(false)
	p.await("200 cloud sale")
	p.rule.Overflow.Backend = route.Backend{}
	p.serve(p.rule)
	equal(t, "without the import", p.post(), "200 shop sale")
}

// An agent before 0.4 passes the proxy's question on to the app.
func TestOverflowNeedsAConfirmation(t *testing.T) {
	p := newPeak(t, route.HTTP1)
	p.rule.Overflow.Backend = to(echo(t, "cloud"))[0]
	p.serve(p.rule)
	equal(t, "answer", p.post(), "200 shop sale")
}

func TestOverflowWithoutAReadyPod(t *testing.T) {
	p := newPeak(t, route.HTTP1)
	p.release()
	p.rule.Backends[0].Endpoints = nil
	p.serve(p.rule)
	equal(t, "a sale", p.post(), "200 cloud sale")
	equal(t, "a trade check", p.get("/", "User-Agent: "+serviceimport.TradeCheckAgent).StatusCode, http.StatusServiceUnavailable)
	p.cut.Store(true)
	equal(t, "during a cut", p.get("/").StatusCode, http.StatusServiceUnavailable)
}
