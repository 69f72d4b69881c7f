package rolling

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/download"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/frame"
)

func sumOf(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// A line that is cut now and then brings a program all the same, once; one with another checksum is not kept.
func TestFetch(t *testing.T) {
	full := []byte("the program")
	var download bytes.Buffer
	if err := frame.Write(&download, strings.NewReader("stub"), bytes.NewReader(bytes.Repeat([]byte("packed"), 10_000)), int64(len(full)), sha256.Sum256(full)); err != nil {
		t.Fatal(err)
	}
	var sent atomic.Int64
	cut := 20_000 // bytes of an answer before the line is cut
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(&cutWriter{ResponseWriter: w, left: cut, sent: &sent}, r, "", time.Time{}, bytes.NewReader(download.Bytes()))
	}))
	defer server.Close()
	from := Source{Client: server.Client(), URL: server.URL, Name: "the hub"}
	sum, runs := sumOf(download.Bytes()), sumOf(full)
	if got, err := from.unpacksTo(t.Context(), sum); err != nil || got != runs || sent.Load() != upgrade.TailBytes {
		t.Errorf("by its last %d bytes it unpacks to %s, %v", sent.Load(), got, err)
	}
	dir := filepath.Join(t.TempDir(), "upgrade")
	shelf := Shelf{Dir: filepath.Join(dir, "programs"), Room: func() error { // as the node looks for it
		_, err := os.Stat(dir)
		return err
	}}
	sent.Store(0)
	if err := shelf.fetch(t.Context(), from, sum, runs); err != nil || sent.Load() != int64(download.Len()) {
		t.Errorf("fetched with %d bytes of %d: %v", sent.Load(), download.Len(), err)
	}
	file, err := shelf.Open(runs)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if got, err := io.ReadAll(file); err != nil || !bytes.Equal(got, download.Bytes()) {
		t.Errorf("it has %d bytes, %v", len(got), err)
	}
	if err := shelf.fetch(t.Context(), from, strings.Repeat("0", 64), "other"); !errors.Is(err, upgrade.ErrNotIt) {
		t.Errorf("one with another checksum: %v", err)
	}
	// What a power cut has spoilt is fetched anew.
	part := filepath.Join(shelf.Dir, sum+partSuffix)
	if err := os.WriteFile(part, make([]byte, 1000), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := shelf.fetch(t.Context(), from, sum, "again"); err == nil || errors.Is(err, upgrade.ErrNotIt) {
		t.Errorf("a damaged beginning: %v", err)
	}
	if err := shelf.fetch(t.Context(), from, sum, "again"); !errors.Is(err, errOther) {
		t.Errorf("one that unpacks to something else: %v", err)
	}
	if err := shelf.fetch(t.Context(), from, sum, runs); err != nil {
		t.Error(err)
	}
	if err := shelf.keep(map[string]bool{runs: true}); err != nil {
		t.Error(err)
	}
	if files, err := os.ReadDir(shelf.Dir); err != nil || len(files) != 1 {
		t.Errorf("what is left: %v, %v", files, err)
	}
}

// stalls sends a few bytes for each request, and nothing after them.
type stalls struct{ bytes []string }

// RoundTrip implements http.RoundTripper.
func (s *stalls) RoundTrip(r *http.Request) (*http.Response, error) {
	now := s.bytes[0]
	s.bytes = s.bytes[1:]
	code := http.StatusOK
	if r.Header.Get("Range") != "" {
		code = http.StatusPartialContent
	}
	header := http.Header{"Content-Range": {strings.Replace(r.Header.Get("Range"), "=", " ", 1) + "8/9"}}
	return &http.Response{StatusCode: code, Header: header, Body: io.NopCloser(io.MultiReader(strings.NewReader(now), until{r.Context()}))}, nil
}

// until is silent until its request ends.
type until struct{ context.Context }

func (u until) Read([]byte) (int, error) {
	<-u.Done()
	return 0, u.Err()
}

// A server that goes silent in the middle does not hold the upgrade; what has come is kept.
func TestSilentSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shelf := Shelf{Dir: t.TempDir(), Room: func() error { return nil }}
		from := Source{Client: &http.Client{Transport: &stalls{[]string{"one", "two", ""}}}, URL: "http://shop.example/atoll", Name: "it"}
		began := time.Now()
		if err := shelf.fetch(t.Context(), from, "sum", "runs"); !errors.Is(err, download.ErrStalled) || time.Since(began) != 3*silentWithin {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
		if got, err := os.ReadFile(filepath.Join(shelf.Dir, "sum"+partSuffix)); err != nil || string(got) != "onetwo" {
			t.Errorf("kept %q, %v", got, err)
		}
	})
}

// cutWriter ends an answer too early.
type cutWriter struct {
	http.ResponseWriter
	left int
	sent *atomic.Int64
}

func (c *cutWriter) Write(p []byte) (int, error) {
	c.sent.Add(int64(min(len(p), c.left))) // before the client can have the bytes and look at the count
	n, err := c.ResponseWriter.Write(p[:min(len(p), c.left)])
	c.left -= n
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	return n, err
}
