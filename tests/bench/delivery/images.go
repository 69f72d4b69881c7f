package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2"
	"oras.land/oras-go/v2/content"
	"oras.land/oras-go/v2/registry/remote"
	"oras.land/oras-go/v2/registry/remote/auth"

	"github.com/atollhq/atoll/tests/lab"
)

const appLayerBytes = 1_000_000

// layer holds one file.
type layer struct {
	ocispec.Descriptor
	diffID digest.Digest
	blob   []byte
}

func newLayer(file string, data []byte) (layer, error) {
	var blob bytes.Buffer
	zip, plain := gzip.NewWriter(&blob), digest.SHA256.Digester()
	w := tar.NewWriter(io.MultiWriter(zip, plain.Hash()))
	err := w.WriteHeader(&tar.Header{Name: file, Mode: 0o755, Size: int64(len(data))})
	if err == nil {
		_, err = w.Write(data)
	}
	err = errors.Join(err, w.Close(), zip.Close())
	return layer{content.NewDescriptorFromBytes(ocispec.MediaTypeImageLayerGzip, blob.Bytes()), plain.Digest(), blob.Bytes()}, err
}

func randomLayer() (layer, error) {
	data := make([]byte, appLayerBytes)
	_, _ = rand.Read(data) // never fails
	return newLayer("data", data)
}

// buildImages returns the layers of each app: a shared one with the server, and one of random data.
func buildImages(server string) (map[string][]layer, error) {
	binary, err := os.ReadFile(server)
	if err != nil {
		return nil, err
	}
	base, err := newLayer("hello", binary)
	if err != nil {
		return nil, err
	}
	images := map[string][]layer{}
	for name := range allApps().apps {
		own, err := randomLayer()
		if err != nil {
			return nil, err
		}
		images[name] = []layer{base, own}
	}
	return images, nil
}

func (h *hub) registry() string { return strings.TrimPrefix(h.URL, "https://") }

func (h *hub) pushImages(ctx context.Context, images map[string][]layer, tag string) error {
	ca, err := os.ReadFile(h.CAFile())
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}}}
	defer web.CloseIdleConnections()
	login := auth.StaticCredential(h.registry(), auth.Credential{Username: user, Password: h.password})
	for name, layers := range images {
		repository, err := remote.NewRepository(h.registry() + "/" + name)
		if err != nil {
			return err
		}
		repository.Client = &auth.Client{Client: web, Credential: login, Cache: auth.NewCache()}
		err = pushImage(ctx, repository, layers, tag)
		if err != nil {
			return fmt.Errorf("push image %s: %w", name, err)
		}
	}
	return nil
}

func pushImage(ctx context.Context, to *remote.Repository, layers []layer, tag string) error {
	image := ocispec.Image{
		Platform: ocispec.Platform{OS: "linux", Architecture: runtime.GOARCH},
		Config:   ocispec.ImageConfig{Entrypoint: []string{"/hello"}}, RootFS: ocispec.RootFS{Type: "layers"},
	}
	var parts oras.PackManifestOptions
	for _, l := range layers {
		err := to.Push(ctx, l.Descriptor, bytes.NewReader(l.blob))
		if err != nil {
			return err
		}
		parts.Layers, image.RootFS.DiffIDs = append(parts.Layers, l.Descriptor), append(image.RootFS.DiffIDs, l.diffID)
	}
	data, err := json.Marshal(image)
	if err != nil {
		return err
	}
	config, err := oras.PushBytes(ctx, to, ocispec.MediaTypeImageConfig, data)
	if err != nil {
		return err
	}
	parts.ConfigDescriptor = &config
	manifest, err := oras.PackManifest(ctx, to, oras.PackManifestVersion1_1, "", parts)
	if err != nil {
		return err
	}
	return to.Tag(ctx, manifest, tag)
}

// allowPulls lets the kubelet of a node that is not enrolled pull from the hub's registry.
func (h *hub) allowPulls(n *lab.Node) error {
	const caFile = "/etc/atoll/registry-ca.crt"
	const registries = "configs:\n  %q:\n    auth: {username: %q, password: %q}\n    tls: {ca_file: %q}\n"
	ca, err := os.ReadFile(h.CAFile())
	if err != nil {
		return err
	}
	return errors.Join(
		n.WriteFile(caFile, ca, 0o644),
		n.WriteFile("/etc/atoll/registries.yaml", fmt.Appendf(nil, registries, h.registry(), user, h.password, caFile), 0o600),
		// Beyond its default of five pulls a second, the kubelet fails a pull and backs off for ten seconds.
		n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--kubelet-arg", "registry-qps=0") }),
	)
}
