package reach_test

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/link/reach"
)

// What another hub answers in place of one that is drained comes to its end, and does not break off.
func TestWhatIsPassedOnEndsWell(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "a line\n")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	defer other.Close()
	to, err := url.Parse(other.URL)
	if err != nil {
		t.Fatal(err)
	}
	h := reach.NewHub(reach.HubConfig{Log: slog.New(slog.DiscardHandler)})
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to) }, FlushInterval: -1, ModifyResponse: reach.EndWell}
	this := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, end := h.Until(r.Context())
		defer end()
		proxy.ServeHTTP(w, r.WithContext(ctx))
	}))
	defer this.Close()
	client := &http.Client{Timeout: time.Minute}
	answer, err := client.Get(this.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if _, err := io.ReadFull(answer.Body, make([]byte, len("a line\n"))); err != nil {
		t.Fatal(err)
	}
	h.Drain()
	if rest, err := io.ReadAll(answer.Body); err != nil || len(rest) > 0 {
		t.Errorf("%q, %v", rest, err)
	}
}
