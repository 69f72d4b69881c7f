package objects_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/s3/s3test"
)

const secret = s3test.Secret

var must = checktest.NoError

func writeKeys(t *testing.T, file, id string) {
	must(t, os.WriteFile(file, []byte("[other]\naws_access_key_id = other\n[default]\naws_access_key_id = "+id+"\naws_secret_access_key = "+secret+"\n"), 0o600))
}

func open(t *testing.T, url, region, id string) (b objects.Bucket, keys string) {
	keys = filepath.Join(t.TempDir(), "keys")
	writeKeys(t, keys, id)
	b, err := objects.NewBucket(url, region, keys)
	must(t, err)
	return b, keys
}

func TestBadSettings(t *testing.T) {
	keys, malformed := filepath.Join(t.TempDir(), "keys"), filepath.Join(t.TempDir(), "keys")
	writeKeys(t, keys, "hub")
	must(t, os.WriteFile(malformed, []byte(secret+"\n"), 0o600))
	for _, cfg := range []struct{ URL, CredentialsFile string }{
		{URL: "s3://images", CredentialsFile: keys},
		{URL: "https://s3.example", CredentialsFile: keys},
		{URL: "https://s3.example/images/../other", CredentialsFile: keys},
		{URL: "https://hub:" + secret + "@s3.example/images", CredentialsFile: keys},
		{URL: "https://s3.example/images", CredentialsFile: malformed},
		{URL: "https://s3.example/images", CredentialsFile: keys + ".absent"},
	} {
		if _, err := objects.NewBucket(cfg.URL, "", cfg.CredentialsFile); remedy.Of(err) == "" || strings.Contains(err.Error(), secret) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

func TestAReadSurvivesABrokenResponseAndNewKeys(t *testing.T) {
	content := strings.Repeat("0123456789", 1000)
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 {
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Length", fmt.Sprint(len(content)))
			_, _ = io.WriteString(w, content[:5003])
			return
		}
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=new/") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		http.ServeContent(w, r, "", time.Now(), strings.NewReader(content))
	}))
	defer server.Close()
	b, keys := open(t, server.URL+"/images", "us-east-1", "old")
	blob, err := b.Open(t.Context(), "layer")
	must(t, err)
	writeKeys(t, keys, "new")
	got, err := io.ReadAll(blob)
	if must(t, errors.Join(err, blob.Close())); string(got) != content || requests.Load() != 2 {
		t.Errorf("%d bytes in %d requests", len(got), requests.Load())
	}
}

func TestDir(t *testing.T) {
	dir := t.TempDir()
	conformance(t, objects.Dir(dir+"/hub"), objects.Dir(dir+"/hub2"))
}

func TestStoreOnRealStorage(t *testing.T) {
	endpoint, _ := s3test.Start(t)
	store, _ := open(t, endpoint+"/plain/hub//", "", s3test.ID)
	neighbour, _ := open(t, endpoint+"/plain/hub2", "", s3test.ID)
	conformance(t, store, neighbour)
	refused, _ := open(t, endpoint+"/plain", "", "wrong")
	if _, err := refused.Stat(t.Context(), "a"); !strings.Contains(remedy.Of(err), "--image-bucket") || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("wrong keys: %v", err)
	}
}

// conformance checks the promises of objects.Store.
func conformance(t *testing.T, s, neighbour objects.Store) {
	ctx, large := t.Context(), strings.Repeat("0123456789", 2<<20) // a multipart upload
	put := func(s objects.Store, key, content string) {
		file, err := os.CreateTemp(t.TempDir(), "")
		must(t, err)
		_, err = file.WriteString(content)
		must(t, errors.Join(err, s.Put(ctx, key, file), file.Close()))
	}
	wantSizes := func(want map[string]int64) {
		t.Helper()
		got := map[string]int64{}
		if must(t, s.Walk(ctx, "a/", func(o objects.Info) error { got[o.Key] = o.Size; return nil })); !maps.Equal(got, want) {
			t.Errorf("listed %v, want %v", got, want)
		}
	}
	wantSizes(nil)
	put(neighbour, "a/foreign", "x")
	put(s, "ab/outside", "x")
	put(s, "a/empty", "")
	put(s, "a/b+c/d", "replaced")
	put(s, "a/b+c/d", large)
	wantSizes(map[string]int64{"a/empty": 0, "a/b+c/d": 20 << 20})

	info, statErr := s.Stat(ctx, "a/b+c/d")
	blob, err := s.Open(ctx, "a/b+c/d")
	must(t, errors.Join(statErr, err))
	got, err := io.ReadAll(io.MultiReader(io.NewSectionReader(blob, info.Size-3, 9), io.NewSectionReader(blob, 1, 2), blob))
	if must(t, errors.Join(err, blob.Close())); string(got) != "78912"+large || blob.Size() != info.Size || info.Modified.IsZero() {
		t.Errorf("read %.20q of %+v", got, info)
	}

	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	for want, ctx := range map[error]context.Context{io.ErrClosedPipe: ctx, context.Canceled: cancelled} {
		if err := s.Walk(ctx, "a/", func(objects.Info) error { return io.ErrClosedPipe }); !errors.Is(err, want) {
			t.Errorf("an incomplete walk returns %v, want %v", err, want)
		}
	}

	must(t, errors.Join(s.Remove(ctx, "a/b+c/d"), s.Remove(ctx, "a/b+c/d")))
	wantSizes(map[string]int64{"a/empty": 0})
	_, statErr = s.Stat(ctx, "a/b+c/d")
	if _, err := s.Open(ctx, "a/b+c/d"); !errors.Is(err, fs.ErrNotExist) || !errors.Is(statErr, fs.ErrNotExist) {
		t.Errorf("a removed object: %v, %v", err, statErr)
	}
}
