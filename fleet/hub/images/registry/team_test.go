package registry_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/images/registry"
	"github.com/atollhq/atoll/fleet/hub/route/routetest"
	"github.com/atollhq/atoll/internal/checktest"
)

// teamHub is a registry whose users are the platform and the teams of their names.
type teamHub struct {
	hub
	store *imagestore.Store
}

func newTeamHub(t *testing.T) *teamHub {
	h := &teamHub{hub{t: t}, imagestore.New(imagestore.Config{
		Dir: t.TempDir(), Upstreams: func(_ context.Context, host string) (*imagestore.Upstream, error) {
			t.Errorf("the upstream %s was asked for", host)
			return nil, nil
		},
	})}
	t.Cleanup(h.store.Close)
	h.handler = routetest.Mount(registry.Config{
		Store: h.store, Log: slog.New(slog.DiscardHandler), Audit: func(string, string, ...any) {},
		Authorize: func(r *http.Request, _, _ string) (user string, err error) {
			if user, _, _ = r.BasicAuth(); user != "platform" {
				err = registry.ErrForbidden
			}
			return user, err
		},
		Teams: func(r *http.Request, _ string) []string {
			user, _, _ := r.BasicAuth()
			return []string{user}
		},
	}.Routes())
	return h
}

func (h *teamHub) want(user string, status int, request, body string) *httptest.ResponseRecorder {
	h.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	w := h.as(user, method, target, strings.NewReader(body))
	if w.Code != status {
		h.t.Errorf("%s as %s: %d %s, want %d", request, user, w.Code, w.Body, status)
	}
	return w
}

func sum(content string) string { return digest.FromString(content).String() }

func descriptor(content, more string) string {
	return fmt.Sprintf(`{"mediaType":"application/octet-stream","digest":%q,"size":%d%s}`, sum(content), len(content), more)
}

func manifestOf(layer string) string {
	return `{"schemaVersion":2,"config":` + descriptor("{}", "") + `,"layers":[` + layer + `]}`
}

func (h *teamHub) upload(user, repository, content string) {
	h.t.Helper()
	h.want(user, http.StatusCreated, "POST /v2/"+repository+"/blobs/uploads/?digest="+sum(content), content)
}

func (h *teamHub) push(user, repository, layer string) (manifest string) {
	h.t.Helper()
	h.upload(user, repository, "{}")
	h.upload(user, repository, layer)
	manifest = manifestOf(descriptor(layer, ""))
	h.want(user, http.StatusCreated, "PUT /v2/"+repository+"/manifests/1", manifest)
	return manifest
}

func TestATeamStaysBelowItsName(t *testing.T) {
	h := newTeamHub(t)
	h.push("loyalty", "loyalty/app", "own")
	for _, name := range []string{"till", "loyalty", "loyalty-2/app", "signage/loyalty/app"} {
		h.push("platform", name, "other")
	}
	for _, name := range []string{"till", "loyalty", "loyalty-2/app", "signage/loyalty/app", "loyalty.example/app", "docker.io/loyalty/app"} {
		for _, request := range []string{
			"GET /v2/%s/tags/list", "GET /v2/%s/manifests/1", "GET /v2/%s/blobs/" + sum("own"), "GET /v2/%s/referrers/" + sum("own"),
			"PUT /v2/%s/manifests/1", "POST /v2/%s/blobs/uploads/", "DELETE /v2/%s/manifests/1", "DELETE /v1/images/%s:1", "GET /v1/images?repository=%s",
		} {
			if w := h.want("loyalty", http.StatusForbidden, fmt.Sprintf(request, name), ""); !strings.Contains(w.Body.String(), "such as loyalty/app") {
				t.Errorf("%s of %s: %s", request, name, w.Body)
			}
		}
	}
	h.want("localhost", http.StatusForbidden, "GET /v2/localhost/app/manifests/1", "") // the name of an upstream
	if list := h.want("loyalty", http.StatusOK, "GET /v2/_catalog?n=1", ""); list.Body.String() != `{"repositories":["loyalty/app"]}` || list.Header().Get("Link") != "" {
		t.Errorf("the catalog is %s with %v", list.Body, list.Header())
	}
	if list := h.want("loyalty", http.StatusOK, "GET /v1/images", "").Body.String(); strings.Count(list, `"tag"`) != 1 || !strings.Contains(list, `"loyalty/app"`) {
		t.Errorf("the list is %s", list)
	}
	h.want("loyalty", http.StatusNoContent, "DELETE /v1/images/loyalty/app:1", "")
}

func TestADigestGivesATeamNoContent(t *testing.T) {
	h := newTeamHub(t)
	h.push("loyalty", "loyalty/app", "own")
	for owner, repository := range map[string]string{"platform": "till", "signage": "signage/app"} {
		layer := "a layer of " + owner
		manifest := h.push(owner, repository, layer)
		for _, content := range []string{layer, manifest} {
			for _, request := range []string{"GET /v2/loyalty/app/blobs/", "HEAD /v2/loyalty/app/blobs/", "GET /v2/loyalty/app/manifests/"} {
				have, none := h.want("loyalty", http.StatusNotFound, request+sum(content), ""), h.want("loyalty", http.StatusNotFound, request+sum("none"), "")
				if strings.ReplaceAll(have.Body.String(), sum(content), sum("none")) != none.Body.String() {
					t.Errorf("%s shows what the hub has: %s", request, have.Body)
				}
			}
		}
		h.want("loyalty", http.StatusAccepted, "POST /v2/loyalty/app/blobs/uploads/?from="+repository+"&mount="+sum(layer), "")
		h.want("loyalty", http.StatusBadRequest, "POST /v2/loyalty/app/blobs/uploads/?digest="+sum(layer), "something else")
		h.upload("loyalty", "loyalty/app", manifest)
		for _, borrowing := range []string{
			manifest, manifestOf(descriptor(layer, `,"urls":["https://a.example/"]`)), `{"schemaVersion":2,"manifests":[` + descriptor(manifest, "") + `]}`,
		} {
			h.want("loyalty", http.StatusBadRequest, "PUT /v2/loyalty/app/manifests/2", borrowing)
		}
		h.want("loyalty", http.StatusNotFound, "GET /v2/loyalty/app/blobs/"+sum(layer), "")

		// A team that has the bytes may use them, in all of its repositories.
		location := h.want("loyalty", http.StatusAccepted, "POST /v2/loyalty/app/blobs/uploads/", "").Header().Get("Location")
		h.want("loyalty", http.StatusCreated, "PUT "+location+"?digest="+sum(layer), layer)
		h.want("loyalty", http.StatusCreated, "POST /v2/loyalty/web/blobs/uploads/?mount="+sum(layer), "")
	}
}

func TestATeamPullsWhatThePlatformPushedForIt(t *testing.T) {
	h := newTeamHub(t)
	h.push("platform", "loyalty/app", "given")
	h.upload("loyalty", "loyalty/app", "abandoned")
	h.want("loyalty", http.StatusOK, "GET /v2/loyalty/app/manifests/1", "")
	checktest.Must(h.store.Collect(t.Context(), time.Now().Add(2*imagestore.Grace)))
	h.want("loyalty", http.StatusOK, "GET /v2/loyalty/app/blobs/"+sum("given"), "")
	h.upload("platform", "till", "abandoned")
	h.want("loyalty", http.StatusNotFound, "GET /v2/loyalty/app/blobs/"+sum("abandoned"), "")
}
