package channel_test

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/hashicorp/yamux"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/proof"
)

// rawSite opens a channel and gives what is below HTTP, for sites that do not keep to anything.
func (h *hub) rawSite(t *testing.T, name string) net.Conn {
	t.Helper()
	return websocket.NetConn(context.Background(), h.rawSocket(t, name), websocket.MessageBinary)
}

func (h *hub) rawSocket(t *testing.T, name string, protocols ...string) *websocket.Conn {
	t.Helper()
	trust, err := proof.Trust(h.url, h.serving.pem())
	if err != nil {
		t.Fatal(err)
	}
	trust.Certificates = []tls.Certificate{h.ids.now(t, name)}
	transport := &http.Transport{TLSClientConfig: trust}
	ws, _, err := websocket.Dial(t.Context(), h.url+wire.PathChannel, &websocket.DialOptions{
		HTTPHeader: http.Header{wire.HeaderHello: {base64.StdEncoding.EncodeToString([]byte(`{"site":"x","node":"raw"}`))}},
		HTTPClient: &http.Client{Transport: transport}, Subprotocols: protocols,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ws.CloseNow() })
	return ws
}

func TestGarbageEndsTheSessionOnly(t *testing.T) {
	h := startHub(t, nil)
	h.handle(func(w http.ResponseWriter, _ *http.Request) {})
	good := h.site(t, "good", "n1", 1, nil)
	good.online(t)
	h.expect(t, "+good/n1")
	bad := h.rawSite(t, "bad")
	h.expect(t, "+bad/raw")
	_, _ = bad.Write([]byte(strings.Repeat("garbage ", 1000)))
	h.expect(t, "-bad/raw")
	if _, err := good.http.Get(channel.BaseURL + "/x"); err != nil {
		t.Errorf("another site suffers: %v", err)
	}
}

func TestAThousandStreams(t *testing.T) {
	h := startHub(t, nil)
	var mu sync.Mutex
	var now, most int
	h.handle(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		now++
		most = max(most, now)
		mu.Unlock()
		_, _ = io.Copy(io.Discard, r.Body) // which does not end
		mu.Lock()
		now--
		mu.Unlock()
	})
	conn := h.rawSite(t, "bad")
	h.expect(t, "+bad/raw")
	cfg := yamux.DefaultConfig()
	cfg.AcceptBacklog, cfg.LogOutput = 100_000, io.Discard
	mux, err := yamux.Client(conn, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer mux.Close()
	for opened := 0; ; opened++ {
		st, err := mux.Open()
		if err != nil {
			t.Logf("cut off after %d streams", opened)
			break
		}
		if opened > 1_000_000 {
			t.Fatal("never cut off")
		}
		_, _ = io.WriteString(st, "POST /v1/report HTTP/1.1\r\nHost: hub\r\nContent-Length: 1000000000\r\n\r\nx")
	}
	h.expect(t, "-bad/raw")
	mu.Lock()
	defer mu.Unlock()
	if most == 0 || most > 16 {
		t.Errorf("%d requests of one site at once", most)
	}
}

func TestGigabytes(t *testing.T) {
	h := startHub(t, nil)
	h.handle(func(w http.ResponseWriter, r *http.Request) {
		var report wire.Report
		if err := wire.Decode(r.Body, wire.MaxReport, &report); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	})
	s := h.site(t, "store-1", "n1", 1, nil)
	h.expect(t, "+store-1/n1")
	s.online(t)
	endless := io.MultiReader(strings.NewReader(`{"apps":[`), repeat(`{"name":"a"},`))
	answer, err := s.http.Post(channel.BaseURL+wire.PathReport, "application/json", endless)
	if err == nil {
		answer.Body.Close()
		if answer.StatusCode == http.StatusOK {
			t.Error("taken")
		}
	}
	if s.Status().Out < wire.MaxReport/2 {
		t.Errorf("only %d bytes were sent: %v", s.Status().Out, err)
	}
	for _, session := range h.Sessions() {
		if session.In > 8<<20 {
			t.Errorf("the hub read %d bytes", session.In)
		}
	}
	if answer, err := s.http.Post(channel.BaseURL+wire.PathReport, "application/json", strings.NewReader("{}")); err != nil || answer.StatusCode != http.StatusOK {
		t.Errorf("the next report: %v", err)
	}
}

type repeat string

func (r repeat) Read(p []byte) (int, error) {
	n := 0
	for n+len(r) <= len(p) {
		n += copy(p[n:], r)
	}
	return max(n, copy(p[n:], r)), nil
}

func (h *hub) slowLine(t *testing.T, bytesPerSecond int) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return "https://" + relay(t, l, func() (net.Conn, error) {
		conn, err := net.Dial("tcp", strings.TrimPrefix(h.url, "https://"))
		if err == nil {
			_ = conn.(*net.TCPConn).SetReadBuffer(16 << 10)
		}
		return conn, err
	}, func(r io.Reader) io.Reader { return &shaped{r, bytesPerSecond} })
}

type shaped struct {
	io.Reader
	perSecond int
}

func (s *shaped) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p[:min(len(p), 4<<10)])
	<-time.After(time.Duration(float64(n) / float64(s.perSecond) * float64(time.Second)))
	return n, err
}

func TestControlGoesBeforeBulk(t *testing.T) {
	const perSecond, size = 256 << 10, 512 << 10
	h := startHub(t, nil)
	begun := make(chan struct{}, 10)
	h.handle(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, wire.PathBlobs) {
			begun <- struct{}{}
			_, _ = w.Write(make([]byte, size))
		}
	})
	address := h.slowLine(t, perSecond)
	s := h.site(t, "store-1", "n1", 1, func(c *channel.ClientConfig) { c.URL = address })
	h.expect(t, "+store-1/n1")
	s.online(t)

	var wg sync.WaitGroup
	var received byteCounter
	wg.Go(func() {
		answer, err := s.http.Get(channel.BaseURL + wire.PathBlobs + "x")
		if err != nil {
			t.Error(err)
			return
		}
		defer answer.Body.Close()
		if n, err := io.Copy(&received, answer.Body); n != size || err != nil {
			t.Errorf("%d bytes, %v", n, err)
		}
	})
	<-begun
	for range 4 {
		answer, err := s.http.Get(channel.BaseURL + wire.PathHello)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
	}
	arrived := received.Load()
	wg.Wait()
	t.Logf("the requests were answered after %d KiB of the blob's %d", arrived>>10, size>>10)
	if arrived > size*7/8 {
		t.Error("the requests waited behind the blob")
	}
}

type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

func TestBudget(t *testing.T) {
	h := startHub(t, nil)
	h.handle(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 100<<10)) })
	s := h.site(t, "store-1", "n1", 1, nil)
	h.expect(t, "+store-1/n1")
	s.online(t)
	s.Obey(wire.Welcome{BytesPerSecond: 100 << 10})
	fetch := func(path string) time.Duration {
		began := time.Now()
		answer, err := s.http.Get(channel.BaseURL + path)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		if _, err := io.Copy(io.Discard, answer.Body); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		return time.Since(began)
	}
	if took := fetch(wire.PathBlobs + "x"); took < 900*time.Millisecond {
		t.Errorf("100 KiB at 100 KiB/s took %s", took)
	}
	s.Obey(wire.Welcome{BytesPerSecond: 1})
	fetch(wire.PathDesired) // would time out if control traffic were charged too
}

func TestSilentDeath(t *testing.T) {
	h := startHub(t, func(c *channel.ListenerConfig) { c.Silence = 3 * time.Second })
	conn := h.rawSite(t, "mute")
	defer conn.Close()
	h.expect(t, "+mute/raw")
	h.expect(t, "-mute/raw") // although nobody closed anything
}

// Who is said to be gone is asked, and only who does not answer is cut off.
func TestCheck(t *testing.T) {
	h := startHub(t, nil)
	conn := h.rawSite(t, "mute")
	defer conn.Close()
	h.expect(t, "+mute/raw")
	alive := h.site(t, "alive", "n1", 1, nil)
	h.expect(t, "+alive/n1")
	h.Check("alive", time.Minute)
	h.Check("unknown", time.Second)
	h.Check("mute", 200*time.Millisecond)
	h.expect(t, "-mute/raw")
	if h.Online("mute") || !h.Online("alive") || !alive.Status().Online {
		t.Errorf("connected are %v", h.Sessions())
	}
}
