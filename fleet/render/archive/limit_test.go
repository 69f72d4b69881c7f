package archive_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/internal/remedy"
)

func TestFetchWithin(t *testing.T) {
	data := tgz(t, file("fleet.yaml", "a: b"))
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(data) }))
	defer web.Close()
	f := archive.New(t.TempDir(), web.Client(), archive.Limits{Download: 10})
	size := int64(len(data))
	for maxBytes, limit := range map[int64]int64{0: 10, size - 1: size - 1} {
		_, err := f.FetchWithin(t.Context(), web.URL+"/a.tgz", sum(data), maxBytes)
		if want := fmt.Sprintf("more than %d bytes", limit); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(remedy.Of(err), "maxBytes") {
			t.Errorf("maxBytes %d: %v, want %q", maxBytes, err, want)
		}
	}
	if _, err := f.FetchWithin(t.Context(), web.URL+"/a.tgz", sum(data), size); err != nil {
		t.Errorf("a raised limit must apply at once: %v", err)
	}
}
