package proxy_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// endless makes a request that waits for a dead endpoint wait for longer than the test.
var endless = route.Timeouts{Connect: time.Hour, Read: route.NoTimeout}

func TestAnotherEndpointOvertakesOnesThatDoNotAnswer(t *testing.T) {
	needSocketFilters(t)
	conn := newFixture(t).serve(route.Rule{Timeouts: endless, Backends: to(unplugged(t), unplugged(t), echo(t, "app"))}).dial()
	for range 6 {
		equal(t, "answer", conn.send(post("sale")).receive().String(), "200 app /sale")
	}
}

// mortal is a backend that can lose its power or close its port.
type mortal struct {
	*http.Server
	address netip.AddrPort
	sockets sync.Map // of syscall.Conn
}

func newMortal(t *testing.T, handler http.HandlerFunc) *mortal {
	var plainTCP net.ListenConfig
	plainTCP.SetMultipathTCP(false) // a multipath socket takes no filter
	socket, err := plainTCP.Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	m := &mortal{address: netip.MustParseAddrPort(socket.Addr().String())}
	m.sockets.Store(socket, nil)
	m.Server = &http.Server{Handler: handler, ConnState: func(c net.Conn, _ http.ConnState) { m.sockets.Store(c, nil) }}
	m.Protocols = new(http.Protocols)
	m.Protocols.SetHTTP1(true)
	m.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = m.Serve(socket) }() // until Close
	t.Cleanup(func() { check(t, m.Close()) })
	return m
}

func (m *mortal) unplug(t *testing.T) {
	for socket := range m.sockets.Range {
		raw, err := socket.(syscall.Conn).SyscallConn()
		check(t, err)
		if err := raw.Control(func(fd uintptr) { check(t, unplug(int(fd))) }); !errors.Is(err, net.ErrClosed) {
			check(t, err)
		}
	}
}

// All requests share one HTTP/2 connection, so no dial would ever show that the endpoint is dead.
func TestAKeptConnectionThatIsNotAcknowledgedGetsNoMoreRequests(t *testing.T) {
	needSocketFilters(t)
	t.Parallel()
	var booked atomic.Int32
	book := func(http.ResponseWriter, *http.Request) { booked.Add(1) }
	dying := newMortal(t, book)
	rule := func(endpoints ...netip.AddrPort) route.Rule {
		return route.Rule{Timeouts: endless, Backends: []route.Backend{{Weight: 1, Protocol: route.H2C, Endpoints: endpoints}}}
	}
	f := newFixture(t).serve(rule(dying.address))
	equal(t, "while alive", f.dial().send(post("sale")).receive().StatusCode, 200)

	dying.unplug(t)
	swallowed := f.dial().send(post("sale"))
	eventually(t, "the endpoint lags", func() bool { return f.Lags(dying.address) })
	f.serve(rule(dying.address, server(t, book)))
	for range 4 {
		equal(t, "after the power cut", f.dial().send(post("sale")).receive().StatusCode, 200)
	}
	if status := swallowed.receive().StatusCode; status < 500 {
		t.Errorf("a POST that may have been processed got %d", status)
	}
	equal(t, "sales booked", booked.Load(), 5)
}

func patientFixture(t *testing.T) *fixture {
	f := newFixture(t)
	f.Limits.Successor = time.Hour
	return f
}

func (f *fixture) untilInFlight(n int64) {
	f.t.Helper()
	eventually(f.t, "the requests in flight", func() bool { return f.InFlight() == n })
}

func TestRequestsWaitForTheSuccessorOfTheLastPod(t *testing.T) {
	for name, lose := range map[string]func(*fixture, *mortal){
		"it leaves the table": func(f *fixture, _ *mortal) { f.serve(route.Rule{Backends: to()}) },
		"it closes its port":  func(f *fixture, pod *mortal) { check(f.t, pod.Close()) },
	} {
		t.Run(name, func(t *testing.T) {
			pod := newMortal(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") })
			f := patientFixture(t).serve(route.Rule{Backends: to(pod.address)})
			equal(t, "before", f.get("/").StatusCode, 200)
			lose(f, pod)
			if status := f.get("/", "User-Agent: "+serviceimport.TradeCheckAgent).StatusCode; status < 500 {
				t.Errorf("a trade check got %d", status)
			}
			f.untilInFlight(0)
			patient, impatient := f.dial().send(post("sale")), f.dial().send(post("given up"))
			f.untilInFlight(2)
			check(t, impatient.Close())
			f.untilInFlight(1)
			f.serve(route.Rule{Backends: to(echo(t, "successor"))})
			equal(t, "answer", patient.receive().String(), "200 successor /sale")
		})
	}
}

func TestTheWaitForASuccessorEnds(t *testing.T) {
	f := patientFixture(t).serve(route.Rule{Backends: to()})
	equal(t, "a Service that never had a pod", f.get("/").StatusCode, 503)

	f = newFixture(t)
	f.Limits.Successor = 100 * time.Millisecond
	f.serve(route.Rule{Backends: to(server(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "sold") }))})
	equal(t, "before", f.get("/").text, "sold")
	equal(t, "without a successor", f.serve(route.Rule{Backends: to()}).get("/").StatusCode, 503)
}
