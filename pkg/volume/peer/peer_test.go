package peer

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/store"
)

var must = checktest.NoError

func newCopy(t testing.TB, dir string) *store.Copy {
	c, err := store.Create(dir, store.Meta{Volume: "sales", Size: 1 << 20})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}

// serving returns node b's host with the copy, and the way to it over loopback.
func serving(t *testing.T, c Copy) (*Host, Remote) {
	h := NewHost("b", slog.New(slog.DiscardHandler))
	h.Add("sales", c)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	done := make(chan error, 1)
	go func() { done <- h.Serve(t.Context(), listener) }()
	t.Cleanup(func() { must(t, <-done) })
	return h, Remote{Volume: "sales", Node: "b", Timeout: time.Minute, Dial: func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", listener.Addr().String())
	}}
}

func attach(t *testing.T, r Remote, epoch uint64) *Session {
	s, _, err := r.Attach(t.Context(), epoch)
	must(t, err)
	t.Cleanup(func() { s.End(ErrEnded) })
	return s
}

func TestTheFenceOutlastsARestart(t *testing.T) {
	dir := t.TempDir()
	c := newCopy(t, dir)
	h, r := serving(t, c)
	old := attach(t, r, 3)
	must(t, old.Stamp(4))
	local, w, err := h.Attach("sales", 5)
	must(t, err)
	if want := (record.Marks{Promised: 5, Stamp: 4}); w.Marks != want {
		t.Errorf("marks %+v", w.Marks)
	}
	if <-old.Done(); !errors.Is(old.Err(), ErrStale) {
		t.Errorf("the idle old session ended with %v", old.Err())
	}
	attach(t, r, 6)
	if err := local.Write(make([]byte, store.BlockSize), 0, true); !errors.Is(err, ErrStale) {
		t.Errorf("the old local session wrote: %v", err)
	}

	h.Remove("sales")
	must(t, c.Close())
	if _, err := r.Probe(t.Context()); !errors.Is(err, ErrNoCopy) {
		t.Errorf("probing a removed copy: %v", err)
	}
	c, err = store.Open(dir)
	must(t, err)
	h.Add("sales", c)
	if _, _, err := r.Attach(t.Context(), 5); !errors.Is(err, ErrStale) {
		t.Errorf("attaching with an old epoch: %v", err)
	}
	must(t, c.Close())
}

func TestAnotherNodeAtTheAddressIsRefused(t *testing.T) {
	_, r := serving(t, newCopy(t, t.TempDir()))
	r.Node = "c"
	if _, _, err := r.Attach(t.Context(), 1); err == nil || !strings.Contains(err.Error(), "node b answers at the address of c") {
		t.Error(err)
	}
}

func TestAFailedQueuedWriteFailsTheFlush(t *testing.T) {
	_, r := serving(t, newCopy(t, t.TempDir()))
	s := attach(t, r, 1)
	must(t, s.Write(make([]byte, store.BlockSize), 1<<20, false))
	if err := s.BeginFlush().Wait(); err == nil {
		t.Error("the flush succeeded")
	}
}

type slowCopy struct {
	*store.Copy
	release chan struct{}
}

func (c slowCopy) Flush() error {
	<-c.release
	return nil
}

func TestASlowDiskIsWaitedForButNotForEver(t *testing.T) {
	c := slowCopy{newCopy(t, t.TempDir()), make(chan struct{})}
	_, r := serving(t, c)
	defer close(c.release)
	r.Timeout = 500 * time.Millisecond
	err := attach(t, r, 1).BeginFlush().Wait()
	if err == nil || !strings.Contains(err.Error(), "a request has taken more than 4s") {
		t.Error(err)
	}
}

// oversleeper misses every other deadline, as the reads of a process that is being paused do.
type oversleeper struct {
	net.Conn
	late bool
}

func (c *oversleeper) Read(p []byte) (int, error) {
	if c.late {
		c.late = false
		return 0, os.ErrDeadlineExceeded
	}
	c.late = true
	return c.Conn.Read(p)
}

func TestAPauseOfTheOwnerIsNotTakenForSilence(t *testing.T) {
	_, r := serving(t, newCopy(t, t.TempDir()))
	dial := r.Dial
	r.Dial = func(ctx context.Context, node string) (net.Conn, error) {
		conn, err := dial(ctx, node)
		return &oversleeper{Conn: conn}, err
	}
	must(t, attach(t, r, 1).BeginFlush().Wait())
}

// script is a connection on which the other end has already said everything.
type script struct {
	net.Conn
	io.Reader
	mu   sync.Mutex
	sent bytes.Buffer
}

func (s *script) Read(p []byte) (int, error) { return s.Reader.Read(p) }
func (s *script) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sent.Write(p)
}
func (*script) Close() error                     { return nil }
func (*script) SetDeadline(time.Time) error      { return nil }
func (*script) SetReadDeadline(time.Time) error  { return nil }
func (*script) SetWriteDeadline(time.Time) error { return nil }

func frame(h header, payload string) []byte {
	var buf bytes.Buffer
	_ = new(framer).write(&buf, h, []byte(payload)) // a Buffer does not fail
	return buf.Bytes()
}

// Replicators of different releases talk to each other, so the bytes of version 1 must keep their meaning.
func TestVersion1(t *testing.T) {
	unhex := func(s string) string {
		b, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
		must(t, err)
		return string(b)
	}
	data := strings.Repeat("x", store.BlockSize)
	for _, version := range []string{"\x00\x01", "\x00\x09"} {
		h := NewHost("b", slog.New(slog.DiscardHandler))
		c := newCopy(t, t.TempDir())
		h.Add("sales", c)
		conn := &script{Reader: strings.NewReader("atollvol" + version +
			unhex("01 00 0000 0000003a 0000000000000000 0000000000000000") + `{"volume":"sales","node":"b","epoch":7,"aliveMillis":9000}` +
			unhex("02 01 0000 00001000 0000000000002000 0000000000000000") + data +
			unhex("0d 00 0000 00000000 0000000000000008 0000000000000000") +
			unhex("05 00 0000 00000000 0000000000002000 0000000000001000"))}
		if err := h.serve(t.Context(), conn); !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		want := "atollvol\x00\x01" +
			unhex("80 00 0000 00000040 0000000000000000 0000000000000000") + `{"marks":{"promised":7,"stamp":0,"partial":true},"size":1048576}` +
			unhex("80 00 0000 00000000 0000000000000000 0000000000000000") +
			unhex("80 00 0000 00001000 0000000000000000 0000000000000000") + data
		if got := conn.sent.String(); !strings.HasPrefix(got, want) {
			t.Errorf("the host sent %.200q", got)
		}
		if note := c.Meta().Note; note != unhex("01 00 0000000000000008") {
			t.Errorf("the note is %x", note)
		}
	}
}

// FuzzHost sends a host arbitrary bytes, as they are and after a proper hello.
func FuzzHost(f *testing.F) {
	for kind := opHello; kind <= opStamp; kind++ {
		f.Add(frame(header{op: kind, b: store.BlockSize}, ""))
		f.Add(frame(header{op: kind, silent: true, a: 1 << 63, b: 1 << 63}, "x"))
	}
	greeting := append([]byte("atollvol\x00\x01"), frame(header{op: opHello}, `{"volume":"sales","node":"b","epoch":1}`)...)
	f.Add(greeting)
	h := NewHost("b", slog.New(slog.DiscardHandler))
	h.Add("sales", unpromising{newCopy(f, f.TempDir())})
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, prefix := range [][]byte{nil, greeting} {
			_ = h.serve(t.Context(), &script{Reader: io.MultiReader(bytes.NewReader(prefix), bytes.NewReader(input))})
		}
		if _, err := h.Probe("sales"); err != nil {
			t.Fatalf("the copy is unusable: %v", err)
		}
	})
}

// unpromising keeps one input's epoch from shutting out the next inputs.
type unpromising struct{ *store.Copy }

func (unpromising) PromiseWithNote(uint64, string) error { return nil }

// FuzzOwner answers an owner's hello, and then its requests, with arbitrary bytes.
func FuzzOwner(f *testing.F) {
	f.Add(append([]byte("atollvol\x00\x01"), frame(header{op: opReply}, `{"size":4096}`)...))
	f.Add(append(frame(header{op: opAlive}, ""), frame(header{op: opReply}, "12345678")...))
	f.Add(frame(header{op: opReply, a: 6}, "checksum"))
	f.Add(frame(header{op: opEnd, a: 99}, "\xff"))
	f.Fuzz(func(t *testing.T, input []byte) {
		conn := &script{Reader: bytes.NewReader(input)}
		_, _ = Remote{Timeout: time.Minute, Dial: func(context.Context, string) (net.Conn, error) { return conn, nil }}.Probe(t.Context())

		c := &client{conn: conn, r: bufio.NewReader(bytes.NewReader(input)), timeout: time.Minute}
		c.session = &Session{client: c, done: make(chan struct{})}
		calls := []*call{{out: make([]byte, 8), done: make(chan struct{}, 1)}, {done: make(chan struct{}, 1)}}
		for _, pending := range calls {
			c.enqueue(pending)
		}
		c.receive()
		for _, pending := range calls {
			if len(pending.done) != 1 || pending.n > len(pending.out) {
				t.Fatalf("a call ended as %+v", pending)
			}
		}
	})
}
