package proxy_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// boundSocket reserves a port that refuses connections until the caller listens on it.
func boundSocket(t *testing.T) (int, netip.AddrPort) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	check(t, err)
	t.Cleanup(func() { _ = syscall.Close(fd) })
	loopback := [4]byte{127, 0, 0, 1}
	check(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: loopback}))
	name, err := syscall.Getsockname(fd)
	check(t, err)
	return fd, netip.AddrPortFrom(netip.AddrFrom4(loopback), uint16(name.(*syscall.SockaddrInet4).Port))
}

// unplug makes a socket drop every packet, as a node without power does.
func unplug(fd int) error {
	//lint:ignore SA1019 the replacement is a module that the proxy does not otherwise need
	return syscall.AttachLsf(fd, []syscall.SockFilter{{Code: syscall.BPF_RET | syscall.BPF_K}})
}

func unplugged(t *testing.T) netip.AddrPort {
	fd, address := boundSocket(t)
	check(t, errors.Join(unplug(fd), syscall.Listen(fd, 1)))
	return address
}

func post(body string) string {
	return fmt.Sprintf("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

func TestWeights(t *testing.T) {
	conn := newFixture(t).serve(route.Rule{Backends: []route.Backend{
		{Weight: 6, Endpoints: []netip.AddrPort{echo(t, "a1"), echo(t, "a2")}},
		{Weight: 0, Endpoints: []netip.AddrPort{echo(t, "off")}},
		{Weight: 2, Endpoints: []netip.AddrPort{echo(t, "canary")}},
		{Weight: 1, Invalid: true},
		{Name: "empty", Weight: 1},
	}}).dial()
	counts := map[string]int{}
	for range 200 {
		counts[strings.Fields(conn.request("GET /", "x").text)[0]]++
	}
	for name, want := range map[string]int{"a1": 60, "a2": 60, "canary": 40, "500": 20, "503": 20} {
		if got := counts[name]; got < want-5 || got > want+5 {
			t.Errorf("%s got %d of 200 requests, want about %d", name, got, want)
		}
	}
	equal(t, "weight zero", counts["off"], 0)
}

func TestAffinityLastsUntilTheEndpointIsGone(t *testing.T) {
	endpoints := map[string]netip.AddrPort{"a /": echo(t, "a"), "b /": echo(t, "b")}
	rule := route.Rule{Affinity: &route.Affinity{Cookie: "pod"}, Backends: to(endpoints["a /"], endpoints["b /"])}
	f := newFixture(t).serve(rule)
	first := f.get("/")
	cookie := "Cookie: pod=" + first.Cookies()[0].Value
	otherNode := newFixture(t).serve(rule)
	for range 4 {
		equal(t, "pinned", otherNode.get("/", cookie).text, first.text)
	}
	delete(endpoints, first.text)
	for name, endpoint := range endpoints {
		rule.Backends = to(endpoint)
		moved := f.serve(rule).get("/", cookie)
		equal(t, "moved", moved.text, name)
		equal(t, "new cookies", len(moved.Cookies()), 1)
	}
}

func TestFailedConnectTriesAnotherEndpointWithTheBody(t *testing.T) {
	needSocketFilters(t)
	_, refusing := boundSocket(t)
	conn := newFixture(t).serve(route.Rule{
		Timeouts: route.Timeouts{Connect: time.Second}, Backends: to(refusing, unplugged(t), echo(t, "app")),
	}).dial()
	for range 6 {
		equal(t, "answer", conn.send(post("sale")).receive().String(), "200 app /sale")
	}
}

func TestDeadEndpointIsAvoidedAcrossTablesUntilItRecovers(t *testing.T) {
	needSocketFilters(t)
	fd, dead := boundSocket(t)
	check(t, errors.Join(unplug(fd), syscall.Listen(fd, 16)))
	f := newFixture(t).serve(route.Rule{Timeouts: route.Timeouts{Connect: 50 * time.Millisecond}, Backends: to(dead)})
	equal(t, "only a dead endpoint", f.get("/").StatusCode, 504)

	// A request that tried the dead endpoint now would wait for longer than the test.
	f.serve(route.Rule{Timeouts: route.Timeouts{Connect: time.Hour}, Backends: to(dead, echo(t, "app"))})
	for range 6 {
		equal(t, "answer", f.get("/").text, "app /")
	}

	duplicate, err := syscall.Dup(fd)
	check(t, err)
	file := os.NewFile(uintptr(duplicate), "backend")
	socket, err := net.FileListener(file)
	check(t, errors.Join(err, file.Close(), syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_DETACH_FILTER, 0)))
	recovered := &http.Server{Handler: http.NotFoundHandler()}
	go func() { _ = recovered.Serve(socket) }()
	defer recovered.Close()
	eventually(t, "the endpoint is used again", func() bool { return f.get("/").StatusCode == 404 })
}

func TestRequestOnAConnectionToADeadNodeMovesToAnotherEndpoint(t *testing.T) {
	needSocketFilters(t)
	t.Parallel()
	var plainTCP net.ListenConfig
	plainTCP.SetMultipathTCP(false) // a multipath socket takes no filter
	socket, err := plainTCP.Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	defer socket.Close()
	accepted := make(chan net.Conn, 1)
	dying := &http.Server{Handler: http.NotFoundHandler(), ConnState: func(c net.Conn, state http.ConnState) {
		if state == http.StateNew {
			accepted <- c
		}
	}}
	go func() { _ = dying.Serve(socket) }()
	defer dying.Close()
	address := netip.MustParseAddrPort(socket.Addr().String())
	f := newFixture(t).serve(route.Rule{Backends: to(address)})
	equal(t, "while alive", f.get("/").StatusCode, 404)

	for _, c := range []any{socket, <-accepted} {
		raw, err := c.(syscall.Conn).SyscallConn()
		check(t, err)
		check(t, raw.Control(func(fd uintptr) { check(t, unplug(int(fd))) }))
	}
	// A request that dialled the dead endpoint again would wait for longer than the test.
	timeouts := route.Timeouts{Connect: time.Hour, Read: route.NoTimeout}
	f.serve(route.Rule{Timeouts: timeouts, Backends: to(address, echo(t, "app"))})
	for range 2 {
		equal(t, "after the power cut", f.get("/").text, "app /")
	}
}

func TestPostThatReachedABackendIsNotRepeated(t *testing.T) {
	var calls atomic.Int32
	crash := func(http.ResponseWriter, *http.Request) {
		calls.Add(1)
		panic(http.ErrAbortHandler)
	}
	f := newFixture(t).serve(route.Rule{Backends: to(server(t, crash), server(t, crash))})
	for _, body := range []string{"", "sale"} {
		equal(t, "status", f.dial().send(post(body)).receive().StatusCode, 502)
		equal(t, "attempts of a POST", calls.Swap(0), 1)
	}
	equal(t, "status", f.get("/").StatusCode, 502)
	equal(t, "attempts of a GET", calls.Load(), 2)
}

func TestBackendFailuresGetTheirStatus(t *testing.T) {
	release := make(chan struct{})
	hanging := to(server(t, func(http.ResponseWriter, *http.Request) { <-release }))
	defer close(release)
	_, refusing := boundSocket(t)
	const short = 50 * time.Millisecond
	for name, row := range map[string]struct {
		rule route.Rule
		want int
	}{
		"no backend":      {route.Rule{}, 500},
		"no endpoint":     {route.Rule{Backends: to()}, 503},
		"refused":         {route.Rule{Backends: to(refusing)}, 502},
		"read timeout":    {route.Rule{Backends: hanging, Timeouts: route.Timeouts{Read: short}}, 504},
		"request timeout": {route.Rule{Backends: hanging, Timeouts: route.Timeouts{Request: short}}, 504},
	} {
		f := newFixture(t).serve(row.rule)
		equal(t, name, f.get("/").StatusCode, row.want)
		equal(t, name+", with a body", f.dial().send(post("sale")).receive().StatusCode, row.want)
	}

	conn := newFixture(t).serve(route.Rule{Backends: hanging, Timeouts: route.Timeouts{Send: short}}).dial()
	go func() { _, _ = io.WriteString(conn, post(strings.Repeat("x", 32<<20))) }()
	equal(t, "send timeout", conn.receive().StatusCode, 504)
}

func TestStalledResponseIsCutOffAndNotPassedAsComplete(t *testing.T) {
	f := newFixture(t).serve(route.Rule{Timeouts: route.Timeouts{Read: time.Second}, Backends: to(server(t,
		func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, "begin")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}))})
	response, err := http.ReadResponse(f.dial().send("GET / HTTP/1.1\r\nHost: x\r\n\r\n").reader, nil)
	check(t, err)
	if body, err := io.ReadAll(response.Body); string(body) != "begin" || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %q and %v", body, err)
	}
}

func needSocketFilters(t *testing.T) {
	t.Helper()
	fd, _ := boundSocket(t)
	err := unplug(fd)
	if errors.Is(err, syscall.EPERM) {
		t.Skip("needs CAP_NET_ADMIN on this kernel, to drop a TCP socket's packets with a filter")
	}
}
