package proxy_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// scripted starts a backend that passes each request to reply, with the connection's number and the request's number on
// that connection. The backend closes the connection if reply returns false. Only connections with a request are
// numbered, because the proxy dials more when a busy machine makes a connect slow.
func scripted(t *testing.T, reply func(w io.Writer, conn, request int) bool) netip.AddrPort {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	var used atomic.Int32
	go func() {
		for {
			conn, err := socket.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				reader := bufio.NewReader(conn)
				number := sync.OnceValue(func() int { return int(used.Add(1)) })
				for i := 1; ; i++ {
					if _, err := http.ReadRequest(reader); err != nil || !reply(conn, number(), i) {
						return
					}
				}
			}()
		}
	}()
	return netip.MustParseAddrPort(socket.Addr().String())
}

func okResponse(body string) string {
	return fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

func writeText(w io.Writer, text string) bool {
	_, err := io.WriteString(w, text)
	return err == nil
}

func TestBackendConnectionIsReusedAndReplacedWhenTheBackendClosesIt(t *testing.T) {
	conn := newFixture(t).serve(route.Rule{Backends: to(scripted(t, func(w io.Writer, conn, request int) bool {
		return request < 3 && writeText(w, okResponse(fmt.Sprint(conn, "/", request)))
	}))}).dial()
	for _, want := range []string{"200 1/1", "200 1/2", "200 2/1"} {
		equal(t, "answer", conn.request("GET /", "x").String(), want)
	}
}

func TestBytesAfterAResponseAreNotTheNextAnswer(t *testing.T) {
	for _, late := range []bool{false, true} {
		answered, dropped := make(chan struct{}), make(chan struct{})
		conn := newFixture(t).serve(route.Rule{Backends: to(scripted(t, func(w io.Writer, conn, request int) bool {
			if conn > 1 || request > 1 {
				return writeText(w, okResponse("second"))
			}
			defer close(dropped)
			if late {
				writeText(w, okResponse("first"))
				<-answered
				writeText(w, okResponse("stray"))
			} else {
				writeText(w, okResponse("first")+okResponse("stray"))
			}
			_, _ = io.Copy(io.Discard, w.(net.Conn)) // until the proxy closes the connection
			return false
		}))}).dial()
		equal(t, "first answer", conn.request("GET /", "x").text, "first")
		close(answered)
		<-dropped
		equal(t, "second answer", conn.request("GET /", "x").text, "second")
	}
}

func TestEarlyHintsReachTheClient(t *testing.T) {
	conn := newFixture(t).serve(route.Rule{Backends: to(scripted(t, func(w io.Writer, _, _ int) bool {
		return writeText(w, "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n"+okResponse("page"))
	}))}).dial()
	equal(t, "hint", conn.request("GET /", "x").Header.Get("Link"), "</a.css>")
	equal(t, "answer", conn.receive().String(), "200 page")
}

func TestBrokenResponsesGet502AndAreNotRepeated(t *testing.T) {
	for name, response := range map[string]string{
		"huge header":     "HTTP/1.1 200 OK\r\nA: " + strings.Repeat("a", 300<<10) + "\r\n\r\n",
		"unasked upgrade": "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n",
		"low status":      "HTTP/1.1 042 Odd\r\n\r\n",
		"cut header":      "HTTP/1.1 200 OK\r\nA: b",
	} {
		var broken atomic.Int32
		conn := newFixture(t).serve(route.Rule{Backends: to(scripted(t, func(w io.Writer, conn, request int) bool {
			if conn == 1 && request == 1 {
				return writeText(w, okResponse("fine"))
			}
			broken.Add(1)
			writeText(w, response)
			return false
		}))}).dial()
		equal(t, name+": first answer", conn.request("GET /", "x").text, "fine")
		equal(t, name, conn.request("GET /", "x").StatusCode, http.StatusBadGateway)
		equal(t, name+": attempts", broken.Load(), 1)
	}
}
