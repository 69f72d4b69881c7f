package fleet_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/s3/s3test"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// layout is an image with one layer of random bytes, in a directory of OCI's image layout.
type layout struct {
	dir             string
	manifest, layer digest.Digest
}

func newLayout(t *testing.T, layerBytes int64) layout {
	t.Helper()
	l := layout{dir: t.TempDir()}
	encode := func(v any) []byte {
		data, err := json.Marshal(v)
		noError(t, err)
		return data
	}
	noError(t, os.MkdirAll(filepath.Join(l.dir, "blobs", "sha256"), 0o755))
	blob := func(mediaType string, data []byte) ocispec.Descriptor {
		d := digest.FromBytes(data)
		noError(t, os.WriteFile(filepath.Join(l.dir, "blobs", "sha256", d.Encoded()), data, 0o644))
		return ocispec.Descriptor{MediaType: mediaType, Digest: d, Size: int64(len(data))}
	}
	var packed bytes.Buffer
	zipper, err := gzip.NewWriterLevel(&packed, gzip.NoCompression)
	noError(t, err)
	diffID := digest.Canonical.Digester()
	files := tar.NewWriter(io.MultiWriter(zipper, diffID.Hash()))
	noError(t, files.WriteHeader(&tar.Header{Name: "data", Mode: 0o644, Size: layerBytes}))
	_, err = io.CopyN(files, rand.Reader, layerBytes)
	noError(t, errors.Join(err, files.Close(), zipper.Close()))
	layer := blob(ocispec.MediaTypeImageLayerGzip, packed.Bytes())
	config := blob(ocispec.MediaTypeImageConfig, encode(ocispec.Image{
		Platform: ocispec.Platform{OS: "linux", Architecture: runtime.GOARCH},
		RootFS:   ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{diffID.Digest()}},
	}))
	version := specs.Versioned{SchemaVersion: 2}
	manifest := blob(ocispec.MediaTypeImageManifest, encode(ocispec.Manifest{
		Versioned: version, MediaType: ocispec.MediaTypeImageManifest, Config: config, Layers: []ocispec.Descriptor{layer},
	}))
	noError(t, os.WriteFile(filepath.Join(l.dir, "index.json"), encode(ocispec.Index{Versioned: version, Manifests: []ocispec.Descriptor{manifest}}), 0o644))
	noError(t, os.WriteFile(filepath.Join(l.dir, "oci-layout"), encode(ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion}), 0o644))
	l.manifest, l.layer = manifest.Digest, layer.Digest
	return l
}

// registryUser is somebody who has logged in to a hub's registry with skopeo. The other tools share that login.
type registryUser struct {
	t           *testing.T
	hub         *hubProcess
	home, token string
	env         []string
}

func newRegistryUser(h *hubProcess, name, role string) *registryUser {
	t := h.t
	t.Helper()
	if _, err := exec.LookPath("skopeo"); err != nil {
		t.Fatal("skopeo is missing: scripts/deps test")
	}
	h.kubectl("create", "clusterrolebinding", name, "--clusterrole", role, "--user", name)
	u := &registryUser{t: t, hub: h, home: t.TempDir(), token: h.atoll("fleet", "user", "create", name)}
	// Whatever a tool would fetch from the internet ends at this proxy. Loopback addresses are exempt from proxies.
	offline := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(offline.Close)
	u.env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + u.home, "SSL_CERT_FILE=" + h.caFile(), "HTTPS_PROXY=" + offline.URL, "COSIGN_PASSWORD=",
		"DOCKER_CONFIG=" + u.home, "REGISTRY_AUTH_FILE=" + filepath.Join(u.home, "config.json"),
	}
	login := exec.CommandContext(t.Context(), "skopeo", "login", "--username", name, "--password-stdin", h.address)
	login.Env, login.Stdin = u.env, strings.NewReader(u.token)
	if out, err := login.CombinedOutput(); err != nil {
		t.Fatalf("skopeo login: %v\n%s", err, out)
	}
	return u
}

// in returns the user for a subtest, which is a soak test if it names tools.
func (u *registryUser) in(t *testing.T, tools ...string) *registryUser {
	t.Helper()
	for _, tool := range tools {
		tier.LongStep(t)
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs %s in PATH; `scripts/soak registry` installs it", tool)
		}
	}
	sub := *u
	sub.t = t
	return &sub
}

func (u *registryUser) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(u.t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = u.home, u.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

func (u *registryUser) run(args ...string) string {
	u.t.Helper()
	out, err := u.try(args...)
	noError(u.t, err)
	return out
}

func (u *registryUser) refused(message string, args ...string) {
	u.t.Helper()
	if _, err := u.try(args...); err == nil || !strings.Contains(err.Error(), message) {
		u.t.Fatalf("want a failure with %q, got: %v", message, err)
	}
}

func (u *registryUser) image(name string) string { return u.hub.address + "/" + name }

// push returns the command that pushes an image to the hub.
func (u *registryUser) push(l layout, name string) []string {
	return []string{"skopeo", "copy", "oci:" + l.dir, "docker://" + u.image(name)}
}

// pull copies an image from the hub, and checks that it has the layer of l. skopeo verifies the digests.
func (u *registryUser) pull(name string, l layout) error {
	dir := u.t.TempDir()
	if _, err := u.try("skopeo", "copy", "docker://"+u.image(name), "dir:"+dir); err != nil {
		return err
	}
	_, err := os.Stat(filepath.Join(dir, l.layer.Encoded()))
	return err
}

func (u *registryUser) wantImage(name string, l layout) {
	u.t.Helper()
	noError(u.t, u.pull(name, l))
}

// request calls the registry without a tool, and returns the response with its body closed.
func (u *registryUser) request(method, path string, body io.Reader) (*http.Response, error) {
	r, err := http.NewRequestWithContext(u.t.Context(), method, u.hub.url()+path, body)
	if err != nil {
		return nil, err
	}
	r.SetBasicAuth("anybody", u.token)
	response, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: pool(u.t, u.hub.caFile())}}).RoundTrip(r)
	if err != nil {
		return nil, err
	}
	return response, response.Body.Close()
}

func (u *registryUser) wantStatus(status int, method, path string, body io.Reader) http.Header {
	u.t.Helper()
	response, err := u.request(method, path, body)
	if err != nil || response.StatusCode != status {
		u.t.Fatalf("%s %s: %v, %v, want %d", method, path, response, err, status)
	}
	return response.Header
}

// startPeer runs a server until the test ends or stop is called.
func startPeer(t *testing.T, dir string, env []string, args ...string) (stop func()) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, env
	noError(t, cmd.Start())
	stop = func() {
		_ = cmd.Process.Kill() // fails if it has ended
		_ = cmd.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// startDistribution runs Debian's docker-registry without TLS or a login, and returns its address.
func startDistribution(t *testing.T) (address string, stop func()) {
	t.Helper()
	dir, address := t.TempDir(), porttest.Reserve(t).String()
	config := fmt.Sprintf("version: 0.1\nstorage: {filesystem: {rootdirectory: %q}}\nhttp: {addr: %q}\n", dir, address)
	return address, startPeer(t, dir, nil, "docker-registry", "serve", write(t, config))
}

// startS3 runs SeaweedFS, and returns the hub's flags for a bucket.
func startS3(t *testing.T) (flags []string) {
	t.Helper()
	endpoint, _ := s3test.Start(t)
	keys := write(t, "[default]\naws_access_key_id = "+s3test.ID+"\naws_secret_access_key = "+s3test.Secret+"\n")
	return []string{"--image-bucket", endpoint + "/plain/hub", "--image-bucket-credentials", keys}
}
