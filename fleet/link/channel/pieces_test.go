package channel_test

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/link/channel"
)

// Pieces of a write are held back to go out together. Whatever its length, all of it arrives without another write behind it.
func TestNothingIsHeldBack(t *testing.T) {
	writes := make(chan []byte)
	defer close(writes)
	h := startHub(t, nil)
	h.handle(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
		for data := range writes {
			_, _ = conn.Write(data)
		}
	})
	s := h.site(t, "store-1", "n1", 1, nil)
	s.online(t)
	answer, err := (&http.Client{Transport: s.http.Transport, Timeout: 30 * time.Second}).Get(channel.BaseURL + "/raw")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	for _, size := range []int{1, 12, 1023, 1024, 1025, 1036, 2048, 16 << 10, 17 << 10, 256 << 10, 1 << 20, 1024} {
		sent, got := make([]byte, size), make([]byte, size)
		_, _ = rand.Read(sent)
		if size == 12 {
			sent[1] = 0 // like the header of a frame
		}
		writes <- sent
		if n, err := io.ReadFull(answer.Body, got); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("%d of %d bytes, or others: %v", n, size, err)
		}
	}
}
