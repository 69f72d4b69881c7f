package stream

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

// pair returns the two ends of a stream that passes a Relay.
func pair(t *testing.T) (dialled, accepted *Conn) {
	conns := make(chan *Conn, 1)
	far := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { conns <- checktest.Must(Accept(w, r)) }))
	t.Cleanup(far.Close)
	dialled = checktest.Must(Dial(t.Context(), http.DefaultTransport, relayTo(t, far.URL), nil))
	accepted = <-conns
	t.Cleanup(func() { dialled.Abort(nil); accepted.Abort(nil) })
	return dialled, accepted
}

func relayTo(t *testing.T, address string) string {
	relay := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := Relay(w, r, http.DefaultTransport, address); err != nil {
			Refuse(w, StatusOf(err, http.StatusBadGateway), err)
		}
	}))
	t.Cleanup(relay.Close)
	return relay.URL
}

// joined returns a TCP connection that is joined to s.
func joined(t *testing.T, s *Conn) *net.TCPConn {
	l := checktest.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer func() { _ = l.Close() }()
	outer := checktest.Must(net.Dial("tcp", l.Addr().String()))
	inner := checktest.Must(l.Accept())
	var wg sync.WaitGroup
	wg.Go(func() { _, _, _ = Join(inner, s) })
	t.Cleanup(func() { _ = outer.Close(); wg.Wait() })
	return outer.(*net.TCPConn)
}

func TestAnswerAfterHalfClose(t *testing.T) {
	a, b := pair(t)
	client, server := joined(t, a), joined(t, b)
	data := make([]byte, 9*windowBytes+17)
	checktest.Must(rand.Read(data))
	go func() {
		checktest.Must(server.Write(checktest.Must(io.ReadAll(server))))
		_ = server.Close()
	}()
	checktest.Must(client.Write(data))
	checktest.NoError(t, client.CloseWrite())
	if got := checktest.Must(io.ReadAll(client)); !bytes.Equal(got, data) {
		t.Fatalf("%d of %d bytes came back", len(got), len(data))
	}
}

func TestAbortReachesAnEndThatDoesNotRead(t *testing.T) {
	a, b := pair(t)
	_ = a.SetWriteDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := a.Write(make([]byte, 2*windowBytes)); n != windowBytes || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("wrote %d bytes: %v", n, err)
	}
	a.Abort(remedy.Wrap(errors.New("revoked\x1b[2J"), "ask again"))
	<-b.Done()
	got, err := io.ReadAll(b)
	if len(got) != windowBytes || err == nil || err.Error() != "revoked [2J" || remedy.Of(err) != "ask again" {
		t.Fatalf("read %d bytes: %v", len(got), err)
	}
}

func TestLossIsNotAnEOF(t *testing.T) {
	a, b := pair(t)
	client := joined(t, a)
	b.hangUp()
	if _, err := io.ReadAll(client); !errors.Is(err, syscall.ECONNRESET) || !errors.Is(a.Err(), ErrBroken) {
		t.Fatalf("TCP: %v; stream: %v", err, a.Err())
	}
}

func TestRefusalPassesARelay(t *testing.T) {
	far := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		Refuse(w, http.StatusForbidden, remedy.Wrap(errors.New("not allowed"), "allow it"))
	}))
	defer far.Close()
	_, err := Dial(t.Context(), http.DefaultTransport, relayTo(t, far.URL), nil)
	if StatusOf(err, 0) != http.StatusForbidden || err.Error() != "not allowed" || remedy.Of(err) != "allow it" {
		t.Fatalf("%v", err)
	}
}

func TestKeepAliveEndsASilentStream(t *testing.T) {
	a, b := pair(t)
	b.mu.Lock() // b no longer answers
	defer b.mu.Unlock()
	a.KeepAlive(5*time.Millisecond, 20*time.Millisecond)
	if _, err := a.Read(make([]byte, 1)); !errors.Is(err, ErrBroken) {
		t.Fatal(err)
	}
}

func FuzzFrames(f *testing.F) {
	for _, seed := range []string{"", "dabc", "w\xff\xff\xff\xff", "e", `c{"detail":"x"}`, "p"} {
		f.Add([]byte(seed), uint8(200))
	}
	f.Add(bytes.Repeat([]byte{frameData}, maxFrameBytes), uint8(200))
	f.Fuzz(func(t *testing.T, frame []byte, times uint8) {
		c := &Conn{done: make(chan struct{})}
		c.changed = sync.NewCond(&c.mu)
		for i := uint8(0); i < times && c.handle(frame); i++ {
		}
		if c.in.Len() > windowBytes || c.credit > windowBytes || c.credit < 0 {
			t.Fatalf("%d bytes held, credit %d", c.in.Len(), c.credit)
		}
	})
}
