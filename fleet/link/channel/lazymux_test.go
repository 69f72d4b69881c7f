package channel_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
)

// awaitIdle waits until the hub runs no yamux session. The hub's are the only ones that read through a muxRun.
func awaitIdle(t *testing.T) {
	t.Helper()
	stacks := make([]byte, 4<<20)
	eventually(t, "the hub's sessions are idle", func() bool {
		return !strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "(*muxRun).Read")
	})
}

// The site is yamux and net/http as they come, as in the first release.
func TestIdleSessionsWakeFromBothEnds(t *testing.T) {
	h := startHub(t, nil)
	h.handle(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	mux, err := yamux.Client(h.rawSite(t, "old"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = mux.Close() }()
	go func() { _ = http.Serve(mux, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})) }()
	toHub := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) { return mux.Open() },
	}}
	h.expect(t, "+old/raw")
	for name, wake := range map[string]func() error{
		"ping":    func() error { _, err := mux.Ping(); return err },
		"poke":    func() error { return h.Poke(t.Context(), "old", 1) },
		"request": func() error { return echo(toHub, "words") },
		"check":   func() error { h.Check("old", 20*time.Second); return nil },
	} {
		for range 2 {
			awaitIdle(t)
			if err := wake(); err != nil || !h.Online("old") {
				t.Fatalf("%s: online %v, %v", name, h.Online("old"), err)
			}
		}
	}
}

func echo(client *http.Client, text string) error {
	answer, err := client.Post(channel.BaseURL+wire.PathReport, "", strings.NewReader(text))
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	got, err := io.ReadAll(answer.Body)
	if err == nil && string(got) != text {
		err = fmt.Errorf("sent %q, got %q", text, got)
	}
	return err
}

func TestRequestsRaceWithTheEndOfIdleSessions(t *testing.T) {
	h := startHub(t, withoutCalls)
	h.handle(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	var wg sync.WaitGroup
	for i := range 40 {
		name := fmt.Sprint("store-", i)
		s := h.site(t, name, "n1", 1, nil)
		s.online(t)
		eventually(t, "registered", func() bool { return h.Online(name) })
		wg.Go(func() {
			for round := range 6 {
				<-time.After(250*time.Millisecond + rand.N(250*time.Millisecond)) // around the time at which a session ends
				err := echo(s.http, name)
				if round%2 == 0 && err == nil {
					err = h.Poke(t.Context(), name, 1)
				}
				if err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
	wg.Wait()
}

// After a stall, frames of a stream that the hub has forgotten may arrive while a later session has its first stream open.
func TestLateFramesReachNoOtherStream(t *testing.T) {
	h := startHub(t, nil)
	conn := h.rawSite(t, "slow")
	h.expect(t, "+slow/raw")
	const data, syn, ack, fin = 0, 1, 2, 4
	answer := func(id uint32, status string) {
		body := "HTTP/1.1 " + status + "\r\nContent-Length: 0\r\n\r\n"
		frame := binary.BigEndian.AppendUint32([]byte{0, data, 0, ack | fin}, id)
		if _, err := conn.Write(append(binary.BigEndian.AppendUint32(frame, uint32(len(body))), body...)); err != nil {
			t.Error(err)
		}
	}
	ask := func(reply func(id uint32)) (id uint32, status int) {
		statuses := make(chan int, 1)
		go func() {
			defer close(statuses)
			if got, err := h.Client().Get("http://slow/"); err == nil && got.Body.Close() == nil {
				statuses <- got.StatusCode
			}
		}()
		for header := make([]byte, 12); ; {
			if _, err := io.ReadFull(conn, header); err != nil {
				t.Fatal(err)
			}
			if header[3]&syn != 0 {
				id = binary.BigEndian.Uint32(header[4:])
			}
			if header[1] == data {
				if _, err := io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(header[8:]))); err != nil {
					t.Fatal(err)
				}
				reply(id)
				return id, <-statuses
			}
		}
	}
	first, _ := ask(func(id uint32) { answer(id, "200 OK") })
	awaitIdle(t)
	second, status := ask(func(id uint32) {
		answer(first, "410 Gone")
		answer(id, "200 OK")
	})
	if second <= first || status != http.StatusOK {
		t.Errorf("stream %d follows %d, and got the status %d", second, first, status)
	}
}
