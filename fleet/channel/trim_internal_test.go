package channel

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestTrimTLS(t *testing.T) {
	hijacked := make(chan struct{})
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer func() { _ = conn.Close() }()
		close(hijacked)
		_, _ = io.Copy(conn, conn)
	}))
	defer server.Close()
	conn, err := tls.Dial("tcp", server.Listener.Addr().String(), server.Client().Transport.(*http.Transport).TLSClientConfig)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: hub\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	<-hijacked
	for _, size := range []int{2, 500, 40_000, 10} {
		sent, got := strings.Repeat("xy", size/2), make([]byte, size)
		if _, err := io.WriteString(conn, sent); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(conn, got[:size-1]); err != nil || trimTLS(conn) {
			t.Fatalf("%d bytes: an unread one was dropped, or: %v", size, err)
		}
		if _, err := io.ReadFull(conn, got[size-1:]); err != nil || string(got) != sent || !trimTLS(conn) {
			t.Fatalf("%d bytes: others arrived, or the empty buffers stay, or: %v", size, err)
		}
	}
}
