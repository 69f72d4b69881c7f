package archive_test

import (
	"archive/zip"
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

func TestZipWithUnknownCompressionIsRefused(t *testing.T) {
	const deflate64 = 9
	var data bytes.Buffer
	w := zip.NewWriter(&data)
	checktest.Must(w.CreateRaw(&zip.FileHeader{Name: "a.yaml", Method: deflate64}))
	checktest.NoError(t, w.Close())
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(data.Bytes()) }))
	defer server.Close()

	_, err := archive.New(t.TempDir(), server.Client(), archive.Limits{}).Fetch(t.Context(), server.URL+"/app.zip", sum(data.Bytes()))
	if err == nil || !strings.Contains(err.Error(), `"a.yaml": zip: unsupported compression`) || !strings.Contains(remedy.Of(err), "Deflate") {
		t.Errorf("%v; try: %s", err, remedy.Of(err))
	}
}
