package pins_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/images/signature"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

// world is a hub's renderer, image store and database, with one upstream registry on loopback.
type world struct {
	t       *testing.T
	files   fstest.MapFS
	sites   []render.Site
	service *pins.Service
	policy  signature.Policy
	bundles map[wire.Digest][]byte

	hub, origin *imagestore.Store // origin holds the upstream's content
	upstream    string
	listed      atomic.Bool
	sharedWith  string       // the team for which the upstream is listed too
	status      atomic.Int32 // that the upstream answers with; -1 hangs
	requests    atomic.Int32

	servesLayers atomic.Bool

	releases int
	made     map[string]map[string]wire.Digest // by release, then app and key
	last     *render.Result
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t, files: fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1")}},
		bundles: map[wire.Digest][]byte{}, made: map[string]map[string]wire.Digest{},
	}
	server := httptest.NewServer(http.HandlerFunc(w.serveUpstream))
	t.Cleanup(server.Close)
	t.Cleanup(server.CloseClientConnections)
	w.upstream = strings.TrimPrefix(server.URL, "http://")
	w.listed.Store(true)
	w.origin = imagestore.New(imagestore.Config{Dir: t.TempDir(), Names: []string{w.upstream}})
	w.hub = imagestore.New(imagestore.Config{
		Dir: t.TempDir(), Names: []string{"hub.test"},
		Upstreams: func(ctx context.Context, host string) (*imagestore.Upstream, error) {
			if host != w.upstream || !w.listed.Load() || (team.From(ctx) != "" && team.From(ctx) != w.sharedWith) {
				return nil, nil
			}
			return &imagestore.Upstream{Client: server.Client(), PlainHTTP: true}, nil
		},
	})
	store := checktest.Must(sites.Open(t.Context(), sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")}))
	t.Cleanup(func() { w.hub.Close(); w.origin.Close(); _ = store.Close() })
	w.service = &pins.Service{
		Store: w.hub, Sites: store, Bundle: w.bundle,
		Policy: func(context.Context) (*signature.Policy, error) { return &w.policy, nil },
	}
	w.addSite(render.Site{Name: "north"})
	return w
}

func (w *world) bundle(d wire.Digest) ([]byte, error) {
	if data, ok := w.bundles[d]; ok {
		return data, nil
	}
	return nil, content.ErrNotFound
}

func (w *world) addSite(s render.Site) {
	checktest.Must(w.service.Sites.Create(w.t.Context(), &api.Site{ObjectMeta: metav1.ObjectMeta{Name: s.Name}}))
	w.sites = append(w.sites, s)
}

// serveUpstream serves only manifests by default: a push must not need an upstream's layers.
func (w *world) serveUpstream(rw http.ResponseWriter, r *http.Request) {
	w.requests.Add(1)
	switch status := w.status.Load(); {
	case status < 0:
		<-r.Context().Done()
		return
	case status > 0:
		rw.WriteHeader(int(status))
		return
	}
	if _, d, ok := strings.Cut(r.URL.Path, "/blobs/"); ok && w.servesLayers.Load() {
		blob := checktest.Must(w.origin.OpenBlob(r.Context(), w.upstream+"/any", digest.Digest(d)))
		defer func() { _ = blob.Close() }()
		http.ServeContent(rw, r, "", time.Time{}, blob)
		return
	}
	name, version, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v2/"), "/manifests/")
	separator := ":"
	if strings.Contains(version, ":") {
		separator = "@"
	}
	reference := w.upstream + "/" + name + separator + version
	found, err := w.origin.Resolve(r.Context(), reference)
	if err != nil {
		http.NotFound(rw, r)
		return
	}
	rw.Header().Set("Content-Type", found.MediaType)
	rw.Header().Set("Docker-Content-Digest", found.Digest.String())
	rw.Header().Set("Content-Length", fmt.Sprint(found.Size))
	_, _ = rw.Write(checktest.Must(w.origin.Manifest(r.Context(), reference, found.Digest)).Raw)
}

// image stores an image with one layer for each text, of 100 KB per letter.
func (w *world) image(store *imagestore.Store, name, tag, arch string, layers ...string) ocispec.Descriptor {
	put := func(mediaType string, data []byte) ocispec.Descriptor {
		checktest.NoError(w.t, store.PutBlob(w.t.Context(), digest.FromBytes(data), bytes.NewReader(data)))
		return ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	}
	platform := ocispec.Platform{OS: "linux", Architecture: arch}
	m := ocispec.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest,
	}
	config := ocispec.Image{Platform: platform}
	for _, text := range layers {
		m.Layers = append(m.Layers, put(ocispec.MediaTypeImageLayer, bytes.Repeat([]byte(text), 100_000)))
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, m.Layers[len(m.Layers)-1].Digest)
	}
	m.Config = put(ocispec.MediaTypeImageConfig, checktest.Must(json.Marshal(config)))
	stored := checktest.Must(store.PutManifest(w.t.Context(), name, tag, m.MediaType, checktest.Must(json.Marshal(m)))).Descriptor
	stored.Platform = &platform
	return stored
}

func (w *world) write(name, text string) {
	w.files[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(text, "UPSTREAM", w.upstream))}
}

func deployment(name, container string) string {
	return fmt.Sprintf(`apiVersion: apps/v1
kind: Deployment
metadata: {name: %s}
spec:
  selector: {matchLabels: {app: a}}
  template:
    metadata: {labels: {app: a}}
    spec:
      containers: [{name: a, %s}]
`, name, container)
}

func (w *world) app(name, settings, image string) {
	w.write(name+"/app.yaml", settings)
	w.write(name+"/m.yaml", deployment(name, "image: '"+image+"'"))
}

func (w *world) release() string { return fmt.Sprint("r-", w.releases) }

// try checks the files as a push does, and releases them to every site if they pass.
func (w *world) try(images render.Images) (*render.Result, error) {
	previous := render.Index{}
	if w.last != nil {
		previous = w.last.Index()
	}
	_, result, findings := (&render.Renderer{Images: images}).Check(w.t.Context(), w.files, w.sites, previous)
	if err := findings.Err(); err != nil {
		return nil, err
	}
	w.releases++
	w.made[w.release()] = map[string]wire.Digest{}
	if draft, ok := images.(*pins.Draft); ok {
		checktest.NoError(w.t, draft.Record(w.t.Context(), w.release()))
	}
	w.assign(result)
	return result, nil
}

func (w *world) assign(result *render.Result) {
	for _, v := range result.Variants {
		w.bundles[v.Digest], w.made[w.release()][v.App+v.Key] = result.Bundles[v.Digest], v.Digest
	}
	var rows []sites.Assignment
	for site, apps := range result.Sites {
		row := sites.Assignment{Site: site, Release: w.release(), Commit: strings.Repeat("a", 40)}
		for _, a := range apps {
			row.Apps = append(row.Apps, wire.App{Name: a.App, Bundle: a.Digest, Size: a.Size, Variables: a.Variables, Unfit: wire.OneLine(a.Unfit)})
		}
		rows = append(rows, row)
	}
	checktest.Must(w.service.Sites.Assign(w.t.Context(), rows))
	w.last = result
}

// push returns the plan of a commit that must be accepted.
func (w *world) push() string {
	w.t.Helper()
	result, err := w.try(w.service.Draft(w.release()))
	checktest.NoError(w.t, err)
	return result.Plan.String()
}

func (w *world) refused(want ...string) {
	w.t.Helper()
	_, err := w.try(w.service.Draft(w.release()))
	if err == nil {
		w.t.Fatalf("the push was accepted; want %q", want)
	}
	contains(w.t, err.Error(), want...)
}

// again renders the newest release as the catalog does, with or without the bundles that were made.
func (w *world) again(withBundles bool) *render.Result {
	w.t.Helper()
	r := render.Renderer{Accepted: true, Images: w.service.Of(w.release())}
	if withBundles {
		r.Made = func(app, key string) ([]byte, error) { return w.bundles[w.made[w.release()][app+key]], nil }
	}
	fleet, _ := repo.Load(w.files)
	result, findings := r.Render(w.t.Context(), fleet, w.sites, render.Index{})
	checktest.NoError(w.t, findings.Err())
	return result
}

// reproducible checks that the newest release renders to the same bundles without a request.
func (w *world) reproducible() {
	w.t.Helper()
	before := w.requests.Load()
	for _, withBundles := range []bool{true, false} {
		if got := w.again(withBundles); fmt.Sprint(got.Sites, got.Variants) != fmt.Sprint(w.last.Sites, w.last.Variants) {
			w.t.Errorf("with bundles %v:\n%v %v\nwas\n%v %v", withBundles, got.Sites, got.Variants, w.last.Sites, w.last.Variants)
		}
	}
	if n := w.requests.Load() - before; n > 0 {
		w.t.Errorf("rendering again made %d requests", n)
	}
}

func (w *world) at(site, app string) render.AppAt {
	w.t.Helper()
	for _, a := range w.last.Sites[site] {
		if a.App == app {
			return a
		}
	}
	w.t.Fatalf("%s has no app %s", site, app)
	return render.AppAt{}
}

func (w *world) text(site, app string) string { return string(w.bundles[w.at(site, app).Digest]) }

func contains(t *testing.T, text string, want ...string) {
	t.Helper()
	squeezed := strings.Join(strings.Fields(text), " ")
	for _, one := range want {
		if !strings.Contains(squeezed, one) {
			t.Errorf("want %q in:\n%s", one, text)
		}
	}
}
