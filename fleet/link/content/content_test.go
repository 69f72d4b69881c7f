package content_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
)

func store(t testing.TB) (*content.Store, string) {
	t.Helper()
	dir := t.TempDir()
	s, err := content.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s, dir
}

func put(t testing.TB, s *content.Store, data []byte) wire.Digest {
	t.Helper()
	d, err := s.Put(data)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// bundle is like the bundle of an app with n objects; tag is the only difference between releases.
func bundle(n int, tag string) []byte {
	r := rand.New(rand.NewPCG(1, 2))
	b := wire.Bundle{App: "pos"}
	for i := range n {
		b.Objects = append(b.Objects, map[string]any{
			"apiVersion": "apps/v1", "kind": "Deployment", "metadata": map[string]any{"name": fmt.Sprintf("part-%d", i), "annotations": map[string]any{"sum": fmt.Sprintf("%x", r.Uint64())}},
			"spec": map[string]any{"replicas": r.IntN(5), "template": map[string]any{"spec": map[string]any{"containers": []any{map[string]any{
				"name": "main", "image": fmt.Sprintf("registry.example/%x/part-%d:%s", r.Uint32(), i, tag), "args": []any{fmt.Sprintf("--seed=%x", r.Uint64())}}}}}},
		})
		tag = "1.0.0" // only the first object differs
	}
	data, _, err := b.Encode()
	if err != nil {
		panic(err)
	}
	return data
}

func TestStore(t *testing.T) {
	s, dir := store(t)
	var group sync.WaitGroup
	for range 8 {
		group.Go(func() { put(t, s, []byte("same")) })
	}
	group.Wait()
	d := put(t, s, []byte("other"))
	var seen []wire.Digest
	if err := s.Walk(func(i content.Info) error { seen = append(seen, i.Digest); return nil }); err != nil || len(seen) != 2 {
		t.Errorf("walk: %v, %v", seen, err)
	}
	if got, err := s.Read(d); err != nil || string(got) != "other" {
		t.Errorf("read: %q, %v", got, err)
	}
	if err := s.Delete(d); err != nil {
		t.Error(err)
	}
	if err := s.Delete(d); err != nil {
		t.Errorf("deleting what is not there: %v", err)
	}
	if _, err := s.Read(d); !errors.Is(err, content.ErrNotFound) {
		t.Errorf("after delete: %v", err)
	}
	if _, err := s.Read("sha256:../../../etc/passwd"); err == nil || errors.Is(err, content.ErrNotFound) {
		t.Errorf("a path as digest: %v", err)
	}
	left, err := os.ReadDir(filepath.Join(dir, "incoming"))
	if err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestFlippedBitIsNeverAnAnswer(t *testing.T) {
	s, dir := store(t)
	d := put(t, s, []byte("precious"))
	path := filepath.Join(dir, "sha256", d.Hex()[:2], d.Hex())
	if err := os.WriteFile(path, []byte("Precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Read(d); !errors.Is(err, content.ErrDamaged) {
		t.Fatalf("got %v", err)
	}
	if _, err := s.Stat(d); !errors.Is(err, content.ErrNotFound) {
		t.Errorf("the damaged blob is still there: %v", err)
	}
	if put(t, s, []byte("precious")); true {
		if got, err := s.Read(d); err != nil || string(got) != "precious" {
			t.Errorf("put back: %q, %v", got, err)
		}
	}
}

// counting is a server of blobs that counts the bytes of bodies, and cuts answers after some of them.
type counting struct {
	http.Handler
	sent  atomic.Int64
	cutAt int // 0 never
}

type counted struct {
	http.ResponseWriter
	c *counting
	n int
}

func (w *counted) Write(p []byte) (int, error) {
	if w.c.cutAt > 0 && w.n+len(p) > w.c.cutAt {
		n, _ := w.ResponseWriter.Write(p[:w.c.cutAt-w.n])
		w.c.sent.Add(int64(n))
		w.ResponseWriter.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}
	n, err := w.ResponseWriter.Write(p)
	w.n += n
	w.c.sent.Add(int64(n))
	return n, err
}

func (c *counting) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.Handler.ServeHTTP(&counted{ResponseWriter: w, c: c}, r)
}

func serve(t *testing.T, h http.Handler) (*counting, string) {
	t.Helper()
	c := &counting{Handler: h}
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)
	return c, server.URL
}

func client(s *content.Store, base string) *content.Client {
	return &content.Client{HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, Base: base, Store: s}
}

func TestFetchAgainstWhatIsThere(t *testing.T) {
	hub, _ := store(t)
	site, _ := store(t)
	server, base := serve(t, content.Handler(hub))
	c := client(site, base)
	old, next := bundle(30, "1.0.0"), bundle(30, "1.0.1")
	first, second := put(t, hub, old), put(t, hub, next)
	if err := c.Fetch(t.Context(), first, int64(len(old))); err != nil {
		t.Fatal(err)
	}
	full := server.sent.Swap(0)
	if err := c.Fetch(t.Context(), second, int64(len(next)), first); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d bytes: %d compressed, %d against the old one", len(next), full, server.sent.Load())
	if server.sent.Load() > 100 || full > int64(len(old)/3) {
		t.Errorf("%d bytes: %d compressed, %d against the old one", len(next), full, server.sent.Load())
	}
	if got, err := site.Read(second); err != nil || !bytes.Equal(got, next) {
		t.Errorf("what arrived differs: %v", err)
	}
	server.sent.Store(0)
	if err := c.Fetch(t.Context(), second, int64(len(next))); err != nil || server.sent.Load() != 0 {
		t.Errorf("a blob that is there cost %d bytes, %v", server.sent.Load(), err)
	}
	if err := c.Fetch(t.Context(), wire.DigestOf([]byte("?")), 1); !errors.Is(err, content.ErrNotFound) {
		t.Errorf("a blob that is not there: %v", err)
	}
}

func TestCutTransferGoesOn(t *testing.T) {
	hub, _ := store(t)
	site, _ := store(t)
	server, base := serve(t, content.Handler(hub))
	noise := make([]byte, 200_000)
	for i := range noise {
		noise[i] = byte(rand.Uint32())
	}
	old := put(t, hub, noise[:100_000])
	put(t, site, noise[:100_000])
	d := put(t, hub, noise)
	c := client(site, base)
	server.cutAt = 30_000
	tries := 1
	for ; c.Fetch(t.Context(), d, int64(len(noise)), old) != nil; tries++ {
		if tries > 10 {
			t.Fatal("never whole")
		}
	}
	if got, err := site.Read(d); err != nil || !bytes.Equal(got, noise) {
		t.Fatalf("what arrived differs: %v", err)
	}
	if tries != 4 || server.sent.Load() > 102_000 {
		t.Errorf("%d tries, %d bytes for 100000 new ones", tries, server.sent.Load())
	}
}

func TestHalfOfAnotherAnswerIsNotUsed(t *testing.T) {
	hub, _ := store(t)
	site, dir := store(t)
	_, base := serve(t, content.Handler(hub))
	data := bundle(30, "1")
	d := put(t, hub, data)
	part := filepath.Join(dir, "incoming", d.Hex()+".part")
	for name, description := range map[string]string{
		"right name":  fmt.Sprintf(`{"etag":"\"%s.zstd\"","coding":"zstd"}`, d.Hex()),
		"wrong name":  `{"etag":"\"x\"","coding":"zstd"}`,
		"no sense":    `{`,
		"lost dict":   fmt.Sprintf(`{"etag":"\"%s.%s\"","coding":"zstd;dict=%s"}`, d.Hex(), d.Hex(), wire.DigestOf(nil)),
		"bad coding":  `{"etag":"x","coding":"../x"}`,
		"over length": fmt.Sprintf(`{"etag":"\"%s.zstd\"","coding":"zstd"}`, d.Hex()),
	} {
		junk := "junk that is no zstd"
		if name == "over length" {
			junk = strings.Repeat(junk, 10_000)
		}
		if err := errors.Join(os.WriteFile(part, []byte(junk), 0o600), os.WriteFile(part+".json", []byte(description), 0o600), site.Delete(d)); err != nil {
			t.Fatal(err)
		}
		if err := client(site, base).Fetch(t.Context(), d, int64(len(data))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if got, err := site.Read(d); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestHostileHub(t *testing.T) {
	bomb, err := content.Compress(make([]byte, 50<<20), nil)
	if err != nil {
		t.Fatal(err)
	}
	want := []byte("what was asked for")
	for name, h := range map[string]http.HandlerFunc{
		"other bytes": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("something else....")) },
		"bomb": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "zstd")
			_, _ = w.Write(bomb)
		},
		"unknown coding": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "br")
			_, _ = w.Write(want)
		},
		"endless":         func(w http.ResponseWriter, _ *http.Request) { _, _ = io.CopyN(w, zeros{}, 1<<30) },
		"page of a proxy": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", http.StatusBadGateway) },
		"range unasked": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusPartialContent)
			_, _ = w.Write(want)
		},
	} {
		site, _ := store(t)
		_, base := serve(t, h)
		if err := client(site, base).Fetch(context.Background(), wire.DigestOf(want), int64(len(want))); err == nil {
			t.Errorf("%s: taken", name)
		} else {
			t.Logf("%s: %v", name, err)
		}
		if err := site.Walk(func(i content.Info) error { return fmt.Errorf("kept %s", i.Digest) }); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

func TestHandlerForEverybody(t *testing.T) {
	hub, _ := store(t)
	server := httptest.NewServer(content.Handler(hub))
	defer server.Close()
	data := bundle(5, "1")
	d := put(t, hub, data)
	for _, row := range []struct {
		name, method, path string
		header             http.Header
		status             int
		want               string
	}{
		{"plain", "GET", "/v1/blobs/" + string(d), nil, 200, string(data)},
		{"range", "GET", "/v1/blobs/" + string(d), http.Header{"Range": {"bytes=2-5"}}, 206, string(data[2:6])},
		{"beyond", "GET", "/v1/blobs/" + string(d), http.Header{"Range": {"bytes=9999999-"}}, 416, ""},
		{"not modified", "GET", "/v1/blobs/" + string(d), http.Header{"If-None-Match": {`"` + d.Hex() + `"`}}, 304, ""},
		{"absent", "GET", "/v1/blobs/" + string(wire.DigestOf(nil)), nil, 404, ""},
		{"no digest", "GET", "/v1/blobs/..%2f..%2fetc%2fpasswd", nil, 400, ""},
		{"write", "PUT", "/v1/blobs/" + string(d), nil, 405, ""},
		{"garbage", "GET", "/v1/blobs/" + string(d), http.Header{"Atoll-Have": {strings.Repeat(",x;\x7f", 900)}, "Range": {"bytes=0-0"}}, 206, "("},
	} {
		req, err := http.NewRequestWithContext(t.Context(), row.method, server.URL+row.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if row.header != nil {
			req.Header = row.header
		}
		req.Header.Set("Accept-Encoding", "identity")
		if row.name == "garbage" {
			req.Header.Set("Atoll-Have", strings.Repeat(",x;", 1200))
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != row.status || row.want != "" && string(body) != row.want {
			t.Errorf("%s: %s %.60q", row.name, resp.Status, body)
		}
		if cache := resp.Header.Get("Cache-Control"); strings.Contains(cache, "immutable") != (row.status < 400) {
			t.Errorf("%s: caches are told %q", row.name, cache)
		}
	}
}

func TestKeysRotate(t *testing.T) {
	dir := t.TempDir()
	keys, err := content.LoadKeys(dir)
	if err != nil {
		t.Fatal(err)
	}
	pinned := keys.Public()
	sealed := func(k *content.Keys) wire.Envelope {
		e, err := wire.SealDesired(&wire.Desired{Site: "a", Generation: 1}, k.Current())
		if err != nil {
			t.Fatal(err)
		}
		return e
	}
	if err := keys.Rotate(); err != nil {
		t.Fatal(err)
	}
	again, err := content.LoadKeys(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := wire.OpenDesired(sealed(again), pinned, "a"); err != nil {
		t.Errorf("a site that pinned the keys before the rotation: %v", err)
	}
	if err := again.Rotate(); err != nil {
		t.Fatal(err)
	}
	if _, err := wire.OpenDesired(sealed(again), pinned, "a"); !errors.Is(err, wire.ErrSignature) {
		t.Errorf("a key that was never pinned: %v", err)
	}
	// Power fails between the two writes of Rotate.
	next, err := os.ReadFile(filepath.Join(dir, "signing-next.key"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "signing.key"), next, 0o600); err != nil {
		t.Fatal(err)
	}
	k, err := content.LoadKeys(dir)
	if err != nil {
		t.Fatal(err)
	}
	if p := k.Public(); p[0].ID == p[1].ID {
		t.Error("both keys are one")
	}
	if err := os.WriteFile(filepath.Join(dir, "signing.key"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := content.LoadKeys(dir); err == nil {
		t.Error("a damaged key was replaced by a new one, which no site trusts")
	}
}

func FuzzDecompress(f *testing.F) {
	good, err := content.Compress([]byte("hello hello hello"), []byte("hello"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good, []byte("hello"))
	f.Fuzz(func(t *testing.T, frame, dictionary []byte) {
		if out, err := content.Decompress(frame, dictionary, 1000); err == nil && len(out) > 1000 {
			t.Error("more than the limit")
		}
	})
}

func FuzzRoundTrip(f *testing.F) {
	f.Add([]byte("a"), []byte("b"))
	f.Fuzz(func(t *testing.T, data, dictionary []byte) {
		frame, err := content.Compress(data, dictionary)
		if err != nil {
			t.Fatal(err)
		}
		out, err := content.Decompress(frame, dictionary, int64(len(data)))
		if err != nil || !bytes.Equal(out, data) {
			t.Fatalf("%v", err)
		}
	})
}
