package hubside_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/fleet/internal/mcs/hubside"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/stream"
)

func TestForwardShowsAMistakeAtOnceAndGoesOn(t *testing.T) {
	printed, errs := io.Pipe()
	side := &hubside.Side{Errors: errs, Dial: func(context.Context, flow.Target) (*stream.Conn, error) { return nil, errors.New("not exported") }}
	l := checktest.Must(net.Listen("tcp", "127.0.0.1:0"))
	go func() { _ = side.Forward(t.Context(), l, flow.Target{}) }()
	if line := checktest.Must(bufio.NewReader(printed).ReadString('\n')); !strings.Contains(line, "not exported") {
		t.Error(line)
	}
	client, err := net.Dial("tcp", l.Addr().String())
	if err == nil {
		defer func() { _ = client.Close() }()
		_, err = io.ReadAll(client)
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client gets %v", err)
	}
}

func TestConnectKeepsEarlyBytes(t *testing.T) {
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn := checktest.Must(stream.Accept(w, r))
		_, _ = io.Copy(conn, conn)
		_ = conn.Close()
	}))
	defer echo.Close()
	side := &hubside.Side{Errors: io.Discard, Dial: func(ctx context.Context, _ flow.Target) (*stream.Conn, error) {
		return stream.Dial(ctx, http.DefaultTransport, echo.URL, nil)
	}}
	l := checktest.Must(net.Listen("tcp", "127.0.0.1:0"))
	go func() { _ = side.Proxy(t.Context(), l) }()
	client := checktest.Must(net.Dial("tcp", l.Addr().String()))
	defer func() { _ = client.Close() }()
	checktest.Must(io.WriteString(client, "CONNECT hq.db.shop.svc.clusterset.local:5432 HTTP/1.1\r\nHost: x\r\n\r\nearly"))
	const want = "HTTP/1.1 200 OK\r\n\r\nearly"
	if got := checktest.Must(io.ReadAll(io.LimitReader(client, int64(len(want))))); string(got) != want {
		t.Errorf("%q", got)
	}
}
