package archive_test

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

// inEachFormat packs empty files, and returns the archives by their endings.
func inEachFormat(t *testing.T, names ...string) map[string][]byte {
	var zipped, xzipped bytes.Buffer
	var headers []tar.Header
	z := zip.NewWriter(&zipped)
	for _, name := range names {
		headers = append(headers, file(name, ""))
		checktest.Must(z.Create(name))
	}
	checktest.NoError(t, z.Close())
	gzipped := tgz(t, headers...)
	plain := checktest.Must(io.ReadAll(checktest.Must(gzip.NewReader(bytes.NewReader(gzipped)))))
	x := checktest.Must(xz.NewWriter(&xzipped))
	checktest.Must(x.Write(plain))
	checktest.NoError(t, x.Close())
	return map[string][]byte{
		"zip": zipped.Bytes(), "tgz": gzipped, "txz": xzipped.Bytes(),
		"tzst": checktest.Must(zstd.NewWriter(nil)).EncodeAll(plain, nil),
	}
}

func fetchBytes(t *testing.T, ending string, data []byte, limits archive.Limits) error {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(data) }))
	defer server.Close()
	_, err := archive.New(t.TempDir(), server.Client(), limits).Fetch(t.Context(), server.URL+"/a."+ending, sum(data))
	return err
}

func TestLimitsOnEntries(t *testing.T) {
	for name, row := range map[string]struct {
		names []string
		files int
		want  string
	}{
		"the most entries":    {[]string{"a/1", "b/2", "c/3"}, 3, ""},
		"entries":             {[]string{"1", "2", "3", "4"}, 3, "too many files or directories: more than 3"},
		"implied directories": {[]string{"a/b/1", "c/d/2"}, 3, "too many files or directories: more than 3"},
		"the deepest path":    {[]string{strings.Repeat("d/", 64) + "f"}, 0, ""},
		"nesting":             {[]string{strings.Repeat("d/", 65) + "f"}, 0, "nested more than 64 deep"},
		"a long path":         {[]string{strings.Repeat("a", 1025)}, 0, "more than 1024 bytes"},
	} {
		for ending, data := range inEachFormat(t, row.names...) {
			err := fetchBytes(t, ending, data, archive.Limits{Files: row.files})
			if (err == nil) != (row.want == "") ||
				(err != nil && (!strings.Contains(err.Error(), row.want) || remedy.Of(err) == "")) {
				t.Errorf("%s, %s: %v", name, ending, err)
			}
		}
	}
}

func TestHeadersCountAsUnpackedBytes(t *testing.T) {
	data := tgz(t, tar.Header{Name: "a", PAXRecords: map[string]string{"comment": strings.Repeat("a", 1e6)}})
	err := fetchBytes(t, "tgz", data, archive.Limits{Unpacked: 1024, Files: 3})
	if !strings.Contains(fmt.Sprint(err), "headers are too large") {
		t.Error(err)
	}
}
