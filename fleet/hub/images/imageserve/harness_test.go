package imageserve_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/agent/images/imagefetch"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imageserve"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/imagesource"
)

const mib = 1 << 20

var check = checktest.NoError

var eventually = checktest.Eventually

// nextVersion replaces 5 % of data, in blocks.
func nextVersion(data []byte, seed byte) []byte {
	out, fresh := slices.Clone(data), rand.NewChaCha8([32]byte{seed, 1})
	for at := int(seed) << 12; at+4096 <= len(out); at += 20 * 4096 {
		_, _ = fresh.Read(out[at : at+4096])
	}
	return out
}

// hub is a real image store and server behind a real channel.
type hub struct {
	t       *testing.T
	dir     string // of the store
	store   *imagestore.Store
	server  *httptest.Server
	bundles sync.Map // wire.Digest to []byte
	desired sync.Map // site to *wire.Desired
	made    atomic.Int64
}

func startHub(t *testing.T, changes ...func(*imageserve.Config, *imagestore.Config)) *hub {
	h := &hub{t: t, dir: t.TempDir()}
	log := slog.New(slog.DiscardHandler)
	storeConfig := imagestore.Config{Dir: h.dir, Names: []string{"hub.example"}}
	cfg := imageserve.Config{
		Desired: func(_ context.Context, site string) (*wire.Desired, error) {
			stored, _ := h.desired.Load(site)
			d, _ := stored.(*wire.Desired)
			return d, nil
		},
		ReadBundle: func(d wire.Digest) ([]byte, error) {
			if data, ok := h.bundles.Load(d); ok {
				return data.([]byte), nil
			}
			return nil, os.ErrNotExist
		},
		Derived: h, Log: log,
	}
	for _, change := range changes {
		change(&cfg, &storeConfig)
	}
	h.store = imagestore.New(storeConfig)
	cfg.Images, cfg.Scratch = h.store, h.store.Scratch
	images := imageserve.New(cfg)
	var wg sync.WaitGroup
	wg.Go(func() { _ = images.Run(t.Context(), func() {}) })
	listener := channel.NewListener(channel.ListenerConfig{
		Authenticate: func(_ *http.Request, leaf *x509.Certificate, _ wire.Hello) (string, error) {
			return leaf.Subject.CommonName, nil
		},
		Handler: func(site string, _ wire.Hello) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(r.URL.Path, imageserve.Prefix) {
					images.Serve(w, r, site)
				}
			})
		},
		Changed: func(string, bool, wire.Hello) {}, Log: log,
	})
	h.server = httptest.NewUnstartedServer(listener)
	h.server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS13}
	h.server.StartTLS()
	t.Cleanup(func() { h.server.Close(); listener.Stop(); wg.Wait(); h.store.Close() })
	return h
}

// PutDerived counts the pairs that the hub has worked on.
func (h *hub) PutDerived(ctx context.Context, of digest.Digest, name string, write func(io.Writer) error) error {
	if strings.HasSuffix(name, ".json") {
		h.made.Add(1)
	}
	return h.store.PutDerived(ctx, of, name, write)
}

func (h *hub) OpenDerived(ctx context.Context, of digest.Digest, name string) (imagestore.Blob, error) {
	return h.store.OpenDerived(ctx, of, name)
}

// image is an index with one manifest of one layer.
type image struct {
	imagesource.Layer
	reference   string
	plain, blob []byte
}

func (h *hub) push(tag string, plain []byte) image {
	var blob bytes.Buffer
	w := checktest.Must(gzip.NewWriterLevel(&blob, gzip.NoCompression)) // the data is random
	checktest.Must(w.Write(plain))
	check(h.t, w.Close())
	describe := func(mediaType string, data []byte) ocispec.Descriptor {
		return ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	}
	config := checktest.Must(json.Marshal(ocispec.Image{RootFS: ocispec.RootFS{DiffIDs: []digest.Digest{digest.FromBytes(plain)}}}))
	layer, v2 := describe(ocispec.MediaTypeImageLayerGzip, blob.Bytes()), specs.Versioned{SchemaVersion: 2}
	manifest := checktest.Must(json.Marshal(ocispec.Manifest{
		Versioned: v2, MediaType: ocispec.MediaTypeImageManifest,
		Config: describe(ocispec.MediaTypeImageConfig, config), Layers: []ocispec.Descriptor{layer},
	}))
	entry := describe(ocispec.MediaTypeImageManifest, manifest)
	index := checktest.Must(json.Marshal(ocispec.Index{Versioned: v2, MediaType: ocispec.MediaTypeImageIndex, Manifests: []ocispec.Descriptor{entry}}))
	ctx := h.t.Context()
	check(h.t, h.store.PutBlob(ctx, digest.FromBytes(config), bytes.NewReader(config)))
	check(h.t, h.store.PutBlob(ctx, layer.Digest, bytes.NewReader(blob.Bytes())))
	checktest.Must(h.store.PutManifest(ctx, "till", entry.Digest.String(), ocispec.MediaTypeImageManifest, manifest))
	checktest.Must(h.store.PutManifest(ctx, "till", tag, ocispec.MediaTypeImageIndex, index))
	return image{reference: "hub.example/till:" + tag, plain: plain, blob: blob.Bytes(), Layer: imagesource.Layer{
		Image: digest.FromBytes(index).String(), Manifest: entry.Digest.String(), Digest: layer.Digest.String(),
		Size: layer.Size, DiffID: digest.FromBytes(plain).String(),
	}}
}

// assign gives a site one app for each image.
func (h *hub) assign(site string, images ...image) {
	d := &wire.Desired{Site: site}
	for _, i := range images {
		data := checktest.Must(json.Marshal(wire.Bundle{Images: []wire.Image{{Reference: i.reference, Digest: wire.Digest(i.Image)}}}))
		h.bundles.Store(wire.DigestOf(data), data)
		d.Apps = append(d.Apps, wire.App{Name: "till", Bundle: wire.DigestOf(data)})
	}
	h.desired.Store(site, d)
}

// heldAs returns the image's layer as a base with the given content.
func (i image) heldAs(content []byte) imagesource.Base {
	type file struct {
		*bytes.Reader
		io.Closer
	}
	return imagesource.Base{Layer: i.Layer, Open: func() (io.ReadCloser, error) {
		return file{bytes.NewReader(content), io.NopCloser(nil)}, nil
	}}
}

type site struct {
	*imagefetch.Client
	t       *testing.T
	channel *channel.Client
	http    *http.Client
	dir     string
}

func (h *hub) connect(name string) *site {
	pair := certtest.Issue(nil, name, x509.Certificate{})
	trust := checktest.Must(proof.Trust(h.server.URL, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: h.server.Certificate().Raw})))
	log := slog.New(slog.DiscardHandler)
	s := &site{t: h.t, dir: h.t.TempDir(), channel: channel.NewClient(channel.ClientConfig{
		URL: h.server.URL, Log: log, Handler: http.NotFoundHandler(), Proxy: func(*http.Request) (*url.URL, error) { return nil, nil },
		Hello: func() wire.Hello { return wire.Hello{Site: name, Node: "n1", Epoch: 1} },
		Identity: func() (channel.Identity, error) {
			return channel.Identity{Certificate: checktest.Must(tls.X509KeyPair(pair.CertPEM, pair.KeyPEM)), TLS: trust}, nil
		},
	})}
	s.http = &http.Client{Transport: s.channel}
	s.Client = imagefetch.New(imagefetch.Config{HTTP: s.http, Base: channel.BaseURL, Log: log})
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.channel.Run(h.t.Context(), func() {}) })
	h.t.Cleanup(wg.Wait)
	s.awaitOnline()
	return s
}

func (s *site) awaitOnline() {
	eventually(s.t, "the site is online", func() bool {
		answer, err := s.http.Get(channel.BaseURL + "/ping")
		s.channel.Retry()
		return err == nil && answer.Body.Close() == nil
	})
}

// received is the count of bytes that have come over the channel.
func (s *site) received() int64 { return s.channel.Status().In }

func (s *site) request(i image, bases ...imagesource.Base) imagesource.Request {
	return imagesource.Request{Layer: i.Layer, Dir: s.dir, Bases: bases}
}

// fetch requires the image's layer, as a plain tar or whole, and that no other file is left.
func (s *site) fetch(req imagesource.Request, i image, plain bool) {
	s.t.Helper()
	result, err := s.Fetch(s.t.Context(), req)
	check(s.t, err)
	want := i.blob
	if plain {
		want = i.plain
	}
	if result.Plain != plain || result.Digest != digest.FromBytes(want).String() || result.Size != int64(len(want)) {
		s.t.Fatalf("got %+v, want plain = %v", result, plain)
	}
	if !bytes.Equal(checktest.Must(os.ReadFile(result.Path)), want) {
		s.t.Fatal("the file is not the layer")
	}
	check(s.t, os.Remove(result.Path))
	if left := checktest.Must(os.ReadDir(req.Dir)); len(left) > 0 {
		s.t.Errorf("files are left: %v", left)
	}
}

// fetchUntilCut ends the session once the download has passed an offset, and waits for the next session.
func (s *site) fetchUntilCut(req imagesource.Request, offset int64) {
	s.t.Helper()
	req.Progress = func(done, _ int64) {
		if done >= offset {
			s.channel.Hangup()
		}
	}
	if _, err := s.Fetch(s.t.Context(), req); err == nil || errors.Is(err, imagesource.ErrNotFound) {
		s.t.Fatalf("a cut download gives %v, want a temporary error", err)
	}
	s.awaitOnline()
}
