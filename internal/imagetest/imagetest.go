// Package imagetest builds container images in memory and serves them as a read-only registry that counts what it
// sends.
package imagetest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"net/http"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Layer is the files of a layer, by path. All are executable.
type Layer map[string][]byte

// Noise returns bytes that do not compress. They depend on seed alone.
func Noise(seed byte, sizeBytes int) []byte {
	data := make([]byte, sizeBytes)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data) // never fails
	return data
}

// Tar returns the layer as a plain tar.
func (l Layer) Tar() []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(l)) {
		must(w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(l[name]))}))
		_, err := w.Write(l[name])
		must(err)
	}
	must(w.Close())
	return out.Bytes()
}

// must is for writes to memory.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// Image is an index with one manifest for each architecture.
type Image struct {
	Digest digest.Digest // of the index
	Layers []ocispec.Descriptor
	Blobs  map[digest.Digest][]byte // documents and compressed layers
}

// Build makes an image that runs /bin/app. Without archs it is for this machine.
func Build(layers []Layer, archs ...string) Image {
	img := Image{Blobs: map[digest.Digest][]byte{}}
	add := func(mediaType string, data []byte) ocispec.Descriptor {
		img.Blobs[digest.FromBytes(data)] = data
		return ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	}
	addJSON := func(mediaType string, v any) ocispec.Descriptor {
		data, err := json.Marshal(v)
		must(err)
		return add(mediaType, data)
	}
	rootFS := ocispec.RootFS{Type: "layers"}
	for _, l := range layers {
		var packed bytes.Buffer
		plain := l.Tar()
		w, err := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
		must(err)
		_, err = w.Write(plain)
		must(err)
		must(w.Close())
		img.Layers = append(img.Layers, add(ocispec.MediaTypeImageLayerGzip, packed.Bytes()))
		rootFS.DiffIDs = append(rootFS.DiffIDs, digest.FromBytes(plain))
	}
	if len(archs) == 0 {
		archs = []string{runtime.GOARCH}
	}
	two := specs.Versioned{SchemaVersion: 2}
	index := ocispec.Index{Versioned: two, MediaType: ocispec.MediaTypeImageIndex}
	for _, arch := range archs {
		platform := ocispec.Platform{OS: "linux", Architecture: arch}
		config := addJSON(ocispec.MediaTypeImageConfig,
			ocispec.Image{Platform: platform, RootFS: rootFS, Config: ocispec.ImageConfig{Entrypoint: []string{"/bin/app"}}})
		manifest := addJSON(ocispec.MediaTypeImageManifest,
			ocispec.Manifest{Versioned: two, MediaType: ocispec.MediaTypeImageManifest, Config: config, Layers: img.Layers})
		manifest.Platform = &platform
		index.Manifests = append(index.Manifests, manifest)
	}
	img.Digest = addJSON(ocispec.MediaTypeImageIndex, index).Digest
	return img
}

// LayerBytes is the compressed size of all layers.
func (i Image) LayerBytes() (sum int64) {
	for _, l := range i.Layers {
		sum += l.Size
	}
	return sum
}

// Archive returns the image as an OCI archive that names it ref.
func (i Image) Archive(ref string) []byte {
	index, err := json.Marshal(ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, Manifests: []ocispec.Descriptor{{
		MediaType: ocispec.MediaTypeImageIndex, Digest: i.Digest, Size: int64(len(i.Blobs[i.Digest])),
		Annotations: map[string]string{"io.containerd.image.name": ref},
	}}})
	must(err)
	files := Layer{"oci-layout": []byte(`{"imageLayoutVersion":"1.0.0"}`), "index.json": index}
	for d, data := range i.Blobs {
		files["blobs/sha256/"+d.Encoded()] = data
	}
	return files.Tar()
}

// Registry is an http.Handler. The zero value is an empty registry. Repositories below private/ need Password.
type Registry struct {
	Password string // of any user

	mu     sync.Mutex
	tags   map[string]digest.Digest
	blobs  map[digest.Digest][]byte
	sent   int64
	silent bool
}

// Push stores an image under "repository:tag".
func (r *Registry) Push(name string, img Image) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tags == nil {
		r.tags, r.blobs = map[string]digest.Digest{}, map[digest.Digest][]byte{}
	}
	r.tags[name] = img.Digest
	maps.Copy(r.blobs, img.Blobs)
}

// Blob returns a blob, or nil, and counts it as sent.
func (r *Registry) Blob(d digest.Digest) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sent += int64(len(r.blobs[d]))
	return r.blobs[d]
}

// Sent returns the bytes sent since the last call.
func (r *Registry) Sent() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	sent := r.sent
	r.sent = 0
	return sent
}

// SetSilent makes the registry accept requests without ever answering, as behind a cut uplink.
func (r *Registry) SetSilent(silent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.silent = silent
}

func (r *Registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	dir, object := path.Split(strings.TrimPrefix(req.URL.Path, "/v2/"))
	repository, isManifest := strings.CutSuffix(dir, "/manifests/")
	r.mu.Lock()
	d, tagged := r.tags[repository+":"+object]
	if !tagged {
		d = digest.Digest(object)
	}
	data, silent := r.blobs[d], r.silent
	r.mu.Unlock()
	switch _, password, _ := req.BasicAuth(); {
	case silent:
		<-req.Context().Done()
	case strings.HasPrefix(dir, "private/") && password != r.Password:
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		w.WriteHeader(http.StatusUnauthorized)
	case dir == "": // the version check
	case data == nil:
		http.NotFound(w, req)
	default:
		var doc struct{ MediaType string }
		if isManifest && json.Unmarshal(data, &doc) == nil {
			w.Header().Set("Content-Type", doc.MediaType)
		}
		w.Header().Set("Docker-Content-Digest", d.String())
		http.ServeContent(counter{w, r}, req, "", time.Time{}, bytes.NewReader(data))
	}
}

type counter struct {
	http.ResponseWriter
	registry *Registry
}

func (c counter) Write(p []byte) (int, error) {
	n, err := c.ResponseWriter.Write(p)
	c.registry.mu.Lock()
	defer c.registry.mu.Unlock()
	c.registry.sent += int64(n)
	return n, err
}
