package channel_test

import (
	"bytes"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/stream"
)

// echoAfterEOF answers only when the peer has half-closed.
func echoAfterEOF(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == wire.PathHello {
		return
	}
	if conn, err := stream.Accept(w, r); err == nil {
		data, err := io.ReadAll(conn)
		if err == nil {
			_, err = conn.Write(data)
		}
		conn.Abort(err)
	}
}

func exchange(t *testing.T, conn *stream.Conn, size int) {
	defer conn.Abort(nil)
	data := bytes.Repeat([]byte("0123456789"), size/10)
	if _, err := conn.Write(data); err != nil || conn.CloseWrite() != nil {
		t.Error(err)
	}
	if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d of %d bytes came back: %v", len(got), len(data), err)
	}
}

func TestStreams(t *testing.T) {
	h := startHub(t, nil)
	h.handle(echoAfterEOF)
	s := h.site(t, "a", "n1", 1, func(c *channel.ClientConfig) { c.Handler = http.HandlerFunc(echoAfterEOF) })
	s.online(t)
	h.expect(t, "+a/n1")
	for name, way := range map[string]struct {
		rt      http.RoundTripper
		control *http.Client
		base    string
	}{"to the hub": {s.Client, s.http, channel.BaseURL}, "to the site": {h.Streams(), h.Client(), "http://a"}} {
		dial := func(t *testing.T) *stream.Conn {
			conn, err := stream.Dial(t.Context(), way.rt, way.base+wire.PathStreams+"echo", nil)
			if err != nil {
				t.Error(err)
			}
			return conn
		}
		t.Run(name+", many beside control", func(t *testing.T) {
			conns := make([]*stream.Conn, 250)
			var wg sync.WaitGroup
			for i := range conns {
				wg.Go(func() { conns[i] = dial(t) })
			}
			if wg.Wait(); t.Failed() {
				return
			}
			if answer, err := way.control.Get(way.base + wire.PathHello); err != nil || answer.Body.Close() != nil {
				t.Errorf("control has no slot: %v", err)
			}
			exchange(t, conns[0], 2<<20)
			for _, conn := range conns[1:] {
				exchange(t, conn, 10)
			}
		})
		t.Run(name+", within the budget", func(t *testing.T) {
			s.Obey(wire.Welcome{BytesPerSecond: 1_000_000})
			defer s.Obey(wire.Welcome{})
			began := time.Now()
			if conn := dial(t); conn != nil {
				exchange(t, conn, 200_000)
			}
			// Each way takes 200 ms, less the limiter's 50 ms of credit and 17 ms for the last frame.
			if took := time.Since(began); took < 250*time.Millisecond {
				t.Errorf("took only %s", took)
			}
		})
	}
}
