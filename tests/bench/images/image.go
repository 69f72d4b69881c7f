package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2/registry/remote"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

const (
	mb         = 1_000_000
	blockBytes = 64 << 10 // the unit in which the large image's next version changes
	cutMB      = 100      // of the images whose download is cut
)

// image has one layer, with the file /version, which the app serves.
type image struct {
	name, tag        string
	layerFile        string
	Layer            ocispec.Descriptor
	Config, Manifest []byte
}

func (i *image) String() string { return i.name + ":" + i.tag }

// series is two versions of one image.
type series struct {
	old, next *image
}

// buildImages makes the large image, the real pairs and the images for cuts. Each holds the test server.
func (b *bench) buildImages() (err error) {
	server := func(w *tar.Writer) error {
		data, err := os.ReadFile(filepath.Join(b.out, "images", "programs", "hello"))
		if err != nil {
			return err
		}
		return addFile(w, "hello", int64(len(data)), bytes.NewReader(data))
	}
	build := func(name, tag string, level int, content func(*tar.Writer) error) (i *image) {
		if err == nil {
			i, err = b.buildImage(name, tag, level, server, content)
		}
		return i
	}
	// Random data does not compress, so the fastest level gives the same size.
	size := int64(b.sizeMB) * mb
	b.series = []series{{
		old:  build("large", "1", gzip.BestSpeed, randomFile("large", size, false)),
		next: build("large", "2", gzip.BestSpeed, randomFile("large", size, true)),
	}}
	for i, name := range []string{"uplink-cut", "power-cut"} {
		b.cuts[i] = build(name, "1", gzip.BestSpeed, randomFile(name, min(size, cutMB*mb), false))
	}
	if b.pairs == "" {
		return err
	}
	olds, globErr := filepath.Glob(filepath.Join(b.pairs, "*.old.tar"))
	for _, old := range olds {
		stem := strings.TrimSuffix(old, ".old.tar")
		b.series = append(b.series, series{
			old:  build(filepath.Base(stem), "1", gzip.DefaultCompression, copyTar(old)),
			next: build(filepath.Base(stem), "2", gzip.DefaultCompression, copyTar(stem+".new.tar")),
		})
	}
	return errors.Join(err, globErr)
}

// buildImage reuses the image of an earlier run with the same sizes.
func (b *bench) buildImage(name, tag string, level int, contents ...func(*tar.Writer) error) (*image, error) {
	stem := filepath.Join(b.out, "bench", fmt.Sprintf("images-%d-%d", b.sizeMB, b.fleetMB), name+"-"+tag)
	i := &image{name: name, tag: tag, layerFile: stem + ".tar.gz"}
	if err := gauge.Load(stem+".json", i); err != nil || i.Manifest != nil {
		return i, err
	}
	if err := os.MkdirAll(filepath.Dir(stem), 0o755); err != nil {
		return nil, err
	}
	step("build %s", i)
	file, err := os.Create(i.layerFile)
	if err != nil {
		return nil, err
	}
	blob, plain := digest.SHA256.Digester(), digest.SHA256.Digester()
	zip, _ := gzip.NewWriterLevel(io.MultiWriter(file, blob.Hash()), level) // the level is valid
	w := tar.NewWriter(io.MultiWriter(zip, plain.Hash()))
	err = addFile(w, "version", int64(len(i.String())), strings.NewReader(i.String()))
	for _, content := range contents {
		err = errors.Join(err, content(w))
	}
	err = errors.Join(err, w.Close(), zip.Close())
	size, seekErr := file.Seek(0, io.SeekCurrent)
	if err := errors.Join(err, seekErr, file.Close()); err != nil {
		return nil, err
	}
	i.Layer = ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayerGzip, Digest: blob.Digest(), Size: size}
	i.Config, err = json.Marshal(ocispec.Image{
		Platform: ocispec.Platform{OS: "linux", Architecture: runtime.GOARCH}, Config: ocispec.ImageConfig{Entrypoint: []string{"/hello"}},
		RootFS: ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{plain.Digest()}},
	})
	if err != nil {
		return nil, err
	}
	i.Manifest, err = json.Marshal(ocispec.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest,
		Config: describe(ocispec.MediaTypeImageConfig, i.Config), Layers: []ocispec.Descriptor{i.Layer},
	})
	if err != nil {
		return nil, err
	}
	return i, gauge.Save(stem+".json", i)
}

func describe(mediaType string, data []byte) ocispec.Descriptor {
	return ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
}

func addFile(w *tar.Writer, name string, size int64, content io.Reader) error {
	if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: size}); err != nil {
		return err
	}
	_, err := io.CopyN(w, content, size)
	return err
}

// randomFile stands for model weights. If changed, one block in every twenty has other content.
func randomFile(seed string, size int64, changed bool) func(*tar.Writer) error {
	return func(w *tar.Writer) error {
		if err := w.WriteHeader(&tar.Header{Name: "weights", Mode: 0o644, Size: size}); err != nil {
			return err
		}
		same, other := rand.NewChaCha8(sha256.Sum256([]byte(seed))), rand.NewChaCha8(sha256.Sum256([]byte(seed+" changed")))
		block := make([]byte, blockBytes)
		for n := int64(0); n*blockBytes < size; n++ {
			_, _ = same.Read(block) // never fails
			if changed && n%20 == 10 {
				_, _ = other.Read(block)
			}
			if _, err := w.Write(block[:min(blockBytes, size-n*blockBytes)]); err != nil {
				return err
			}
		}
		return nil
	}
}

func copyTar(name string) func(*tar.Writer) error {
	return func(w *tar.Writer) error {
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()
		for r := tar.NewReader(file); ; {
			header, err := r.Next()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err == nil {
				err = w.WriteHeader(header)
			}
			if err == nil {
				_, err = io.Copy(w, r)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
}

// registry is the hub, or the registry for plain pulls.
type registry struct {
	host      string
	client    remote.Client
	plainHTTP bool
}

func (r registry) reference(i *image) string { return r.host + "/" + i.String() }

func (r registry) push(ctx context.Context, i *image) error {
	repository, err := remote.NewRepository(r.host + "/" + i.name)
	if err != nil {
		return err
	}
	repository.Client, repository.PlainHTTP = r.client, r.plainHTTP
	layer, err := os.Open(i.layerFile)
	if err != nil {
		return err
	}
	defer func() { _ = layer.Close() }()
	return errors.Join(
		repository.Push(ctx, describe(ocispec.MediaTypeImageConfig, i.Config), bytes.NewReader(i.Config)),
		repository.Push(ctx, i.Layer, layer),
		repository.PushReference(ctx, describe(ocispec.MediaTypeImageManifest, i.Manifest), bytes.NewReader(i.Manifest), i.tag),
	)
}
