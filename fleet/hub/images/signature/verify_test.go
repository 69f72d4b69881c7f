package signature

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/internal/checktest"
)

func testdata(name ...string) []byte {
	return checktest.Must(os.ReadFile(filepath.Join("testdata", filepath.Join(name...))))
}

func policyOf(t testing.TB, key []byte) *Policy {
	t.Helper()
	var p Policy
	checktest.NoError(t, p.Add(map[string][]byte{"cosign.pub": key}))
	return &p
}

// upload stores a signature that cosign made (see testdata/generate.sh), under a tag or as a referrer.
func upload(t *testing.T, store *imagestore.Store, layout, tag string) {
	t.Helper()
	var index ocispec.Index
	checktest.NoError(t, json.Unmarshal(testdata(layout, "index.json"), &index))
	for _, file := range checktest.Must(os.ReadDir(filepath.Join("testdata", layout, "blobs/sha256"))) {
		data := testdata(layout, "blobs/sha256", file.Name())
		checktest.NoError(t, store.PutBlob(t.Context(), digest.FromBytes(data), bytes.NewReader(data)))
	}
	m := index.Manifests[0]
	if tag == "" {
		tag = m.Digest.String()
	}
	checktest.Must(store.PutManifest(t.Context(), "till", tag, m.MediaType, testdata(layout, "blobs/sha256", m.Digest.Encoded())))
}

func TestVerify(t *testing.T) {
	signed, other := digest.Digest(strings.TrimSpace(string(testdata("image.digest")))), digest.FromString("other")
	stranger := checktest.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	strangerPEM := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: checktest.Must(x509.MarshalPKIXPublicKey(stranger.Public()))})
	key := testdata("cosign.pub")
	for _, row := range []struct {
		name, layout, tag string
		image             digest.Digest
		key               []byte
		valid             bool
	}{
		{"bundle", "bundle", "", signed, key, true},
		{"older tag", "simple", "sha256-" + signed.Encoded() + ".sig", signed, key, true},
		{"bundle by another key", "bundle", "", signed, strangerPEM, false},
		{"older tag by another key", "simple", "sha256-" + signed.Encoded() + ".sig", signed, strangerPEM, false},
		{"bundle copied to another image", "bundle", "sha256-" + other.Encoded() + ".sig", other, key, false},
		{"older tag copied to another image", "simple", "sha256-" + other.Encoded() + ".sig", other, key, false},
		{"attestation", "attestation", "", signed, key, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			store := imagestore.New(imagestore.Config{Dir: t.TempDir(), Names: []string{"hub.test"}})
			defer store.Close()
			upload(t, store, row.layout, row.tag)
			policy := policyOf(t, row.key)
			id, err := policy.Verify(t.Context(), store, "hub.test/till:1", row.image)
			if (row.valid && (err != nil || !policy.Trusts(id))) || (!row.valid && !errors.Is(err, ErrUnsigned)) {
				t.Errorf("key %q, error %v", id, err)
			}
		})
	}
}

func TestPolicy(t *testing.T) {
	key := testdata("cosign.pub")
	var p Policy
	if p.Requires("nginx") {
		t.Error("a policy without keys requires a signature")
	}
	checktest.NoError(t, p.Add(map[string][]byte{"a.pub": key, "unsigned": []byte("docker.io/library/nginx\r\nquay.io/\n")}))
	for image, want := range map[string]bool{
		"nginx:1": false, "quay.io/a/b:1": false, "nginx-evil:1": true, "quay.io.example/a": true, "hub.test/till": true, "A B": true,
	} {
		if p.Requires(image) != want {
			t.Errorf("Requires(%s) is not %v", image, want)
		}
	}
	for want, data := range map[string]map[string][]byte{
		"no public key":        {"unsigned": []byte("quay.io")},
		"must be one PUBLIC":   {"a.pub": append(bytes.Clone(key), key...)},
		"neither unsigned":     {"a.pub": key, "cosign.key": key},
		"full repository name": {"a.pub": key, "unsigned": []byte("nginx")},
	} {
		if err := new(Policy).Add(data); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func FuzzSigner(f *testing.F) {
	for _, file := range checktest.Must(filepath.Glob("testdata/*/blobs/sha256/*")) {
		f.Add(checktest.Must(os.ReadFile(file)), "")
	}
	policy := policyOf(f, testdata("cosign.pub"))
	f.Fuzz(func(t *testing.T, payload []byte, annotation string) {
		for _, mediaType := range []string{simpleMediaType, bundleMediaType} {
			layer := ocispec.Descriptor{MediaType: mediaType, Annotations: map[string]string{signatureAnnotation: annotation}}
			if policy.signer(layer, payload, digest.FromString("never signed")) != "" {
				t.Error("accepted a signature of an image that was never signed")
			}
		}
	})
}
