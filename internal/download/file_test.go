package download_test

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/download"
)

func TestAppend(t *testing.T) {
	path := filepath.Join(t.TempDir(), "part")
	for _, step := range []struct {
		name, span, body, want string
		status                 int
		err                    error
	}{
		{"the start", "", "0123", "0123", 200, nil},
		{"a server that ignores the range", "", "01", "012", 200, download.ErrWrongRange},
		{"another offset", "bytes 30-31/32", "xx", "012", 206, download.ErrWrongRange},
		{"too long", "bytes 3-5/6", "3456", "012", 206, download.ErrTooLong},
		{"the rest", "bytes 3-5/6", "345", "012345", 206, nil},
	} {
		file, err := download.Open(path, 3)
		if err != nil {
			t.Fatal(err)
		}
		body := io.NopCloser(strings.NewReader(step.body))
		err = file.Append(&http.Response{StatusCode: step.status, Header: http.Header{"Content-Range": {step.span}}, Body: body}, 6)
		got, readErr := os.ReadFile(path)
		if err := errors.Join(err, readErr, file.Close()); !errors.Is(err, step.err) || string(got) != step.want || file.Size() != int64(len(got)) {
			t.Errorf("%s: kept %q, size %d: %v", step.name, got, file.Size(), err)
		}
	}
}
