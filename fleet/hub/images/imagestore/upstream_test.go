package imagestore_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/images/registry"
)

// origin is an upstream with the repository "till", and a store that caches it.
type origin struct {
	store
	cache  store
	server *httptest.Server
	till   string // the repository's reference
	fault  atomic.Pointer[http.HandlerFunc]
	calls  atomic.Int64
}

func newOrigin(t *testing.T, timeout time.Duration) *origin {
	o := &origin{store: newStore(t, imagestore.Config{})}
	handler := registry.Config{
		Store: o.Store, Audit: func(string, string, ...any) {}, Log: slog.New(slog.DiscardHandler),
		Authorize: func(*http.Request, string, string) (string, error) { return "", nil },
	}.Handler()
	o.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		o.calls.Add(1)
		if fault := o.fault.Load(); fault != nil {
			(*fault)(w, r)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(o.server.Close)
	host := o.server.Listener.Addr().String()
	o.till = host + "/till"
	o.cache = newStore(t, imagestore.Config{UpstreamTimeout: timeout, Upstreams: func(_ context.Context, name string) (*imagestore.Upstream, error) {
		if name != host {
			return nil, nil
		}
		return &imagestore.Upstream{Client: o.server.Client(), PlainHTTP: true}, nil
	}})
	return o
}

func (o *origin) fail(fault http.HandlerFunc) { o.fault.Store(&fault) }

func (o *origin) cachedRepository() imagestore.Repository {
	repo, err := o.cache.Repository(strings.Replace(o.till, ":", "_", 1))
	must(o.t, err)
	return repo
}

func TestCache(t *testing.T) {
	o := newOrigin(t, time.Minute)
	resolve := func() digest.Digest {
		found, err := o.cache.Resolve(t.Context(), o.till+":1")
		must(t, err)
		return found.Digest
	}
	first := o.image("1", "first")
	if resolve() != first.Digest {
		t.Fatal("the tag resolves to another image")
	}
	must(t, o.cache.read(o.till, "first"))
	if o.image("1", "second").Digest != resolve() {
		t.Fatal("the tag did not move")
	}
	must(t, o.cache.read(o.till, "second"))
	o.blob("")
	must(t, o.cache.read(o.till, ""))
	_, err := o.cache.Resolve(t.Context(), o.till+":2")
	wantError(t, err, imagestore.ErrNotFound)
	_, err = o.cache.Resolve(t.Context(), "unlisted.example/till:1")
	wantError(t, err, imagestore.ErrNotServed)

	// A release keeps its image although the tag has moved, and the upstream is no longer listed.
	later := o.cache.age(roots(first.Digest))
	if later.collect(0); !later.has("second") {
		t.Error("a tag that was asked for today is gone")
	}
	if later.collect(imagestore.CacheRetention); later.has("second") {
		t.Error("the cache never expires")
	}
	_, err = later.Manifest(t.Context(), o.till, first.Digest)
	must(t, errors.Join(err, later.read(o.till, "first")))
}

func TestUpstreamFailures(t *testing.T) {
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"errors":[{"code":"X","message":"private page"}]}`, code)
		}
	}
	for name, row := range map[string]struct {
		fault     http.HandlerFunc
		want      error
		cachedTag bool
	}{
		"down": {nil, imagestore.ErrUnreachable, true},
		"slow": {func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, imagestore.ErrUnreachable, true},
		"500":  {status(http.StatusInternalServerError), imagestore.ErrUnreachable, true},
		"429":  {status(http.StatusTooManyRequests), imagestore.ErrRateLimited, true},
		"401":  {status(http.StatusUnauthorized), imagestore.ErrUnauthorized, false},
		"404":  {status(http.StatusNotFound), imagestore.ErrNotFound, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrigin(t, 2*time.Second)
			image := o.image("1", "layer")
			_, err := o.cache.Resolve(t.Context(), o.till+":1")
			must(t, errors.Join(err, o.cache.read(o.till, "layer")))
			if o.fail(row.fault); row.fault == nil {
				o.server.Close()
			}
			before := o.calls.Load()
			_, err = o.cache.Resolve(t.Context(), o.till+":1")
			for _, err := range []error{err, o.cache.read(o.till, "{}")} {
				if wantError(t, err, row.want); strings.Contains(err.Error(), "private page") {
					t.Errorf("the error quotes the response: %v", err)
				}
			}
			if _, err := o.cachedRepository().Manifest(t.Context(), "1"); (err == nil) != row.cachedTag {
				t.Errorf("a pull of the cached tag: %v", err)
			}
			_, err = o.cache.Resolve(t.Context(), o.till+"@"+image.Digest.String())
			must(t, errors.Join(err, o.cache.read(o.till, "layer")))
			if calls := o.calls.Load() - before; name == "429" && calls != 1 {
				t.Errorf("%d calls to an upstream that limits the rate", calls)
			}
		})
	}
}

func TestBadLayersAreNeverServedWhole(t *testing.T) {
	for name, row := range map[string]struct {
		sent  string
		stall bool
		want  error
	}{
		"other content": {"LAYER", false, imagestore.ErrMismatch},
		"cut off":       {"lay", false, imagestore.ErrUnreachable},
		"stalled":       {"lay", true, imagestore.ErrUnreachable},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrigin(t, 2*time.Second)
			o.blob("layer")
			o.fail(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Length", "5")
				_, _ = io.WriteString(w, row.sent)
				if _ = http.NewResponseController(w).Flush(); row.stall {
					<-r.Context().Done()
				}
			})
			wantError(t, o.cache.read(o.till, "layer"), row.want)
			if o.cache.has("layer") {
				t.Fatal("the layer was stored")
			}
			o.fault.Store(nil)
			must(t, o.cache.read(o.till, "layer"))
		})
	}
}

func TestAManifestWithAnotherDigestIsRefused(t *testing.T) {
	o := newOrigin(t, time.Minute)
	image := o.image("1", "layer")
	o.fail(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", image.MediaType)
		w.Header().Set("Docker-Content-Digest", image.Digest.String())
		_, _ = io.WriteString(w, `{"schemaVersion":2,"manifests":[]}`)
	})
	_, err := o.cache.Resolve(t.Context(), o.till+":1")
	wantError(t, err, imagestore.ErrMismatch)
}

func TestConcurrentMissesShareOneDownload(t *testing.T) {
	o := newOrigin(t, time.Minute)
	layer := strings.Repeat("0123456789", 10_000)
	rest := make(chan struct{})
	o.fail(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(len(layer)))
		_, _ = io.WriteString(w, layer[:10])
		_ = http.NewResponseController(w).Flush()
		select {
		case <-rest:
			_, _ = io.WriteString(w, layer[10:])
		case <-r.Context().Done():
		}
	})
	// The caller that starts the download leaves, and the others read the beginning before the end exists.
	ctx, leave := context.WithCancel(t.Context())
	first, err := o.cache.OpenBlob(ctx, o.till, digest.FromString(layer))
	leave()
	must(t, err)
	must(t, first.Close())
	var readers sync.WaitGroup
	for range 50 {
		blob, err := o.cache.OpenBlob(t.Context(), o.till, digest.FromString(layer))
		must(t, err)
		_, err = io.ReadFull(blob, make([]byte, 10))
		must(t, err)
		readers.Go(func() {
			got, err := io.ReadAll(blob)
			if err = errors.Join(err, blob.Close()); err != nil || string(got) != layer[10:] {
				t.Errorf("%d bytes, %v", len(got), err)
			}
		})
	}
	close(rest)
	readers.Wait()
	must(t, o.cache.read(o.till, layer))
	if calls := o.calls.Load(); calls != 1 || o.cache.spooled() != 0 {
		t.Errorf("%d downloads, %d temporary files", calls, o.cache.spooled())
	}
}
