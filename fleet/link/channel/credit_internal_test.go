package channel

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/hashicorp/yamux"
	"golang.org/x/sync/errgroup"
)

// The hubs of all releases run plain yamux with its smallest window. Streams in both directions mix the site's own
// window updates with data frames, and the widest window must stay within what the site's yamux accepts.
func TestCreditWorksWithPlainYamux(t *testing.T) {
	log, ended := slog.New(slog.DiscardHandler), make(chan struct{})
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer close(ended)
		ws, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		mux, _ := yamux.Server(websocket.NetConn(r.Context(), ws, websocket.MessageBinary), muxConfig(log))
		for st, err := mux.Accept(); err == nil; st, err = mux.Accept() {
			go func() { _, _ = io.Copy(st, st) }()
		}
	}))
	defer hub.Close()
	ws, _, err := websocket.Dial(t.Context(), hub.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	server := NewServer(log)
	defer server.Close()
	conn := server.newConn(ws, hubHost, nil, 0)
	mux, err := newSiteMux(conn, time.Hour, log)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = mux.Close(); <-ended }()
	conn.credit.path.setSize(maxWindowBytes, time.Now().Add(time.Hour))
	var echoes errgroup.Group
	for _, size := range []int{windowBytes, maxWindowBytes} {
		st, err := openStream(mux, conn)
		if err != nil {
			t.Fatal(err)
		}
		if size > windowBytes {
			st.window.opened = time.Now().Add(-time.Hour) // so the window stays at its limit
			st.grant(st.window.startDownload(new(Budget), time.Now()))
		}
		echoes.Go(func() error { return echo(st, size) })
	}
	err = echoes.Wait()
	if err != nil {
		t.Error(err)
	}
}

// echo fills a whole window before each read, which blocks unless the peer has that much credit.
func echo(st *stream, sizeBytes int) error {
	sent, got := make([]byte, sizeBytes-grantBytes), make([]byte, sizeBytes-grantBytes)
	err := st.SetDeadline(time.Now().Add(time.Minute))
	for total := 0; total < 3*maxWindowBytes && err == nil; total += len(sent) {
		_, _ = rand.Read(sent) // never fails
		_, err = st.Write(sent)
		if err == nil {
			_, err = io.ReadFull(st, got)
		}
		if err == nil && !bytes.Equal(sent, got) {
			return errors.New("the echo differs")
		}
	}
	return err
}
