package registry_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/images/registry"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/routetest"
	"github.com/atollhq/atoll/internal/checktest"
)

// hub is a registry whose users are named by the verbs that they may use.
type hub struct {
	t       testing.TB
	handler http.Handler
	audit   []string
}

func newHub(t testing.TB, cfg imagestore.Config) *hub {
	cfg.Dir = t.TempDir()
	store := imagestore.New(cfg)
	t.Cleanup(store.Close)
	h := &hub{t: t}
	h.handler = routetest.Mount(registry.Config{
		Store: store, Log: slog.New(slog.DiscardHandler),
		Audit: func(event, _ string, _ ...any) { h.audit = append(h.audit, event) },
		Authorize: func(r *http.Request, verb, _ string) (string, error) {
			user, _, ok := r.BasicAuth()
			if !ok {
				return "", registry.ErrUnauthenticated
			}
			if !strings.Contains(user, verb) {
				return user, registry.ErrForbidden
			}
			return user, nil
		},
	}.Routes())
	return h
}

const allVerbs = "get list create delete"

func (h *hub) as(user, method, target string, body io.Reader) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, body)
	if user != "" {
		r.SetBasicAuth(user, "")
	}
	w := httptest.NewRecorder()
	h.handler.ServeHTTP(w, r)
	return w
}

func (h *hub) want(status int, method, target, body string) *httptest.ResponseRecorder {
	h.t.Helper()
	w := h.as(allVerbs, method, target, strings.NewReader(body))
	if w.Code != status {
		h.t.Fatalf("%s %s: %d %s, want %d", method, target, w.Code, w.Body, status)
	}
	return w
}

const emptyIndex = `{"schemaVersion":2,"manifests":[]}`

func TestEveryEndpointNeedsItsVerb(t *testing.T) {
	h := newHub(t, imagestore.Config{})
	d := digest.FromString("").String()
	for request, verb := range map[string]string{
		"GET /v2/_catalog": "list", "GET /v1/images": "list", "GET /v1/images?repository=a": "get",
		"GET /v2/a/tags/list": "get", "GET /v2/a/manifests/1": "get", "HEAD /v2/a/manifests/1": "get",
		"GET /v2/a/blobs/" + d: "get", "HEAD /v2/a/blobs/" + d: "get", "GET /v2/a/referrers/" + d: "get",
		"PUT /v2/a/manifests/1": "create", "POST /v2/a/blobs/uploads/": "create", "GET /v2/a/blobs/uploads/X": "create",
		"PATCH /v2/a/blobs/uploads/X": "create", "PUT /v2/a/blobs/uploads/X": "create", "DELETE /v2/a/blobs/uploads/X": "create",
		"DELETE /v2/a/manifests/1": "delete", "DELETE /v1/images/a:1": "delete",
	} {
		method, target, _ := strings.Cut(request, " ")
		anonymous, others, allowed := h.as("", method, target, nil), h.as(strings.Replace(allVerbs, verb, "", 1), method, target, nil), h.as(verb, method, target, nil)
		if anonymous.Code != http.StatusUnauthorized || others.Code != http.StatusForbidden || allowed.Code == http.StatusForbidden {
			t.Errorf("%s: %d without a login, %d without %s, %d with it", request, anonymous.Code, others.Code, verb, allowed.Code)
		}
	}
	if !slices.Contains(h.audit, "image.refused") {
		t.Errorf("audit: %v", h.audit)
	}
}

func TestListAndDelete(t *testing.T) {
	d := digest.FromString(emptyIndex)
	h := newHub(t, imagestore.Config{Roots: func(context.Context) ([]digest.Digest, error) { return []digest.Digest{d}, nil }})
	const tags = "/v2/blobs/tags/manifests/" // a name may hold the protocol's keywords
	for _, tag := range []string{"c", "a", "b"} {
		h.want(http.StatusCreated, "PUT", tags+tag, emptyIndex)
	}
	page := h.want(http.StatusOK, "GET", "/v2/blobs/tags/tags/list?n=1&last=a", "")
	if link := page.Header().Get("Link"); !strings.Contains(page.Body.String(), `["b"]`) || link != `</v2/blobs/tags/tags/list?last=b&n=1>; rel="next"` {
		t.Errorf("page %s, link %s", page.Body, link)
	}
	h.want(http.StatusConflict, "DELETE", tags+d.String(), "")
	h.want(http.StatusAccepted, "DELETE", tags+"a", "")
	h.want(http.StatusNoContent, "DELETE", "/v1/images/"+url.PathEscape("blobs/tags:b"), "")
	h.want(http.StatusBadRequest, "DELETE", "/v1/images/blobs/tags", "")
	h.want(http.StatusNotFound, "GET", tags+"a", "")
	list := h.want(http.StatusOK, "GET", "/v1/images", "").Body.String()
	if strings.Count(list, `"tag"`) != 1 || !strings.Contains(list, `"repository":"blobs/tags","tag":"c"`) || !strings.Contains(list, `"released":true`) {
		t.Errorf("list: %s", list)
	}
	if want := []string{"image.push", "image.push", "image.push", "image.delete", "image.delete"}; !slices.Equal(h.audit, want) {
		t.Errorf("audit: %v", h.audit)
	}
}

func TestAPushCallsNoOtherHost(t *testing.T) {
	var calls atomic.Int64
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	defer other.Close()
	h := newHub(t, imagestore.Config{Upstreams: func(context.Context, string) (*imagestore.Upstream, error) {
		return &imagestore.Upstream{Client: other.Client(), PlainHTTP: true}, nil
	}})
	cached := strings.Replace(other.Listener.Addr().String(), ":", "_", 1) + "/till"
	config, foreign := digest.FromString("{}"), digest.FromString("foreign")
	h.want(http.StatusAccepted, "POST", "/v2/till/blobs/uploads/?mount="+foreign.String()+"&from="+cached+"&origin="+other.URL, "")
	h.want(http.StatusCreated, "POST", "/v2/till/blobs/uploads/?digest="+config.String(), "{}")
	manifest := fmt.Sprintf(`{"schemaVersion":2,"config":{"digest":%q,"size":2},"layers":[{"digest":%q,"size":7,"urls":[%q]}]}`, config, foreign, other.URL)
	h.want(http.StatusCreated, "PUT", "/v2/till/manifests/1", manifest)
	h.want(http.StatusNotFound, "GET", "/v2/till/blobs/"+foreign.String(), "")
	h.want(http.StatusForbidden, "PUT", "/v2/"+cached+"/manifests/1", manifest)
	h.want(http.StatusForbidden, "POST", "/v2/"+cached+"/blobs/uploads/", "")
	if calls.Load() != 0 {
		t.Errorf("%d calls", calls.Load())
	}
}

func TestBrowsersRunNothingThatWasPushed(t *testing.T) {
	h := newHub(t, imagestore.Config{})
	const page = "<html><script></script></html>"
	location := h.want(http.StatusCreated, "POST", "/v2/a/blobs/uploads/?digest="+digest.FromString(page).String(), page).Header().Get("Location")
	header := h.want(http.StatusOK, "GET", location, "").Header()
	if header.Get("Content-Type") != "application/octet-stream" || header.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("headers: %v", header)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func TestLayersAreNotHeldInMemory(t *testing.T) {
	const size = 32 << 20
	h := newHub(t, imagestore.Config{})
	d, err := digest.FromReader(io.LimitReader(zeros{}, size))
	checktest.NoError(t, err)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	location := h.want(http.StatusAccepted, "POST", "/v2/a/blobs/uploads/", "").Header().Get("Location")
	w := h.as(allVerbs, "PUT", location+"?digest="+d.String(), io.LimitReader(zeros{}, size))
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; w.Code != http.StatusCreated || allocated > size/8 {
		t.Errorf("status %d, %d bytes allocated", w.Code, allocated)
	}
}

func TestARefusalReachesAClientThatIsStillSending(t *testing.T) {
	leader := httptest.NewServer(newHub(t, imagestore.Config{Replicated: true}).handler)
	defer leader.Close()
	toLeader := func(http.Handler) http.Handler {
		return httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: leader.Listener.Addr().String()})
	}
	follower := route.Mount(route.Config{ToLeader: toLeader}, route.Group{Routes: registry.Config{}.Routes()})
	front := httptest.NewServer(follower)
	defer front.Close()
	for range 20 {
		for _, server := range []*httptest.Server{leader, front} {
			r, err := http.NewRequestWithContext(t.Context(), "POST", server.URL+"/v2/a/blobs/uploads/?digest="+digest.FromString("").String(), zeros{})
			checktest.NoError(t, err)
			r.SetBasicAuth(allVerbs, "")
			response, err := server.Client().Do(r)
			checktest.NoError(t, err)
			body, err := io.ReadAll(response.Body)
			if err = errors.Join(err, response.Body.Close()); err != nil || !strings.Contains(string(body), "--image-bucket") {
				t.Fatalf("%s: %s, %v", response.Status, body, err)
			}
		}
	}
}

// No request makes the hub itself fail.
func FuzzRequest(f *testing.F) {
	d := digest.FromString("x").String()
	f.Add("PUT", "a/manifests/1", "", "", emptyIndex)
	f.Add("POST", "a/blobs/uploads/", "digest="+d, "", "x")
	f.Add("PATCH", "a/blobs/uploads/ID", "", "0-0", "x")
	f.Add("PUT", "a/blobs/uploads/ID", "digest="+d, "0-0", "x")
	f.Add("GET", "a/tags/list", "n=1&last=a", "", "")
	f.Add("GET", "a.b_1/c/referrers/"+d, "artifactType=a", "", "")
	f.Add("GET", "a/blobs/"+d, "", "bytes=0-0", "")
	f.Add("DELETE", "a/manifests/"+d, "", "", "")
	h := newHub(f, imagestore.Config{})
	f.Fuzz(func(t *testing.T, method, path, query, byteRange, body string) {
		h.t, h.audit = t, nil
		if strings.HasSuffix(path, "/ID") {
			started := h.want(http.StatusAccepted, "POST", "/v2/a/blobs/uploads/", "").Header()
			defer h.as(allVerbs, "DELETE", started.Get("Location"), nil)
			path = strings.TrimSuffix(path, "ID") + started.Get("Docker-Upload-UUID")
		}
		r := httptest.NewRequest("GET", "/", strings.NewReader(body))
		r.Method, r.URL.Path, r.URL.RawQuery = method, "/v2/"+path, query
		r.Header.Set("Content-Range", byteRange)
		r.Header.Set("Range", byteRange)
		r.SetBasicAuth(allVerbs, "")
		w := httptest.NewRecorder()
		if h.handler.ServeHTTP(w, r); w.Code >= 500 {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
		if method == "POST" && w.Code == http.StatusAccepted {
			h.as(allVerbs, "DELETE", w.Header().Get("Location"), nil)
		}
	})
}
