package e2e_test

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// privateRegistry has a pod pull from a registry of the owner's.
func privateRegistry(t *testing.T, b *box) {
	tier.LongStep(t)
	const file = "/etc/atoll/registries.yaml"
	registry := startRegistry(t, "till", "hush")
	host, port, err := net.SplitHostPort(strings.TrimPrefix(reachable(t, registry.URL, b.n1), "https://"))
	must(t, err)
	name := "example.com:" + port // for which the certificate is
	hosts, err := b.n1.ReadFile("/etc/hosts")
	must(t, err)
	must(t, b.n1.WriteFile("/etc/hosts", append(hosts, host+" example.com\n"...), 0o644))
	must(t, b.n1.WriteFile("/etc/atoll/shop-ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: registry.Certificate().Raw}), 0o644))

	must(t, b.n1.WriteFile(file, []byte("configs:\n  "+name+":\n    aut: {username: till}\n"), 0o600))
	wantRefusal(t, runOnNode(t, b.n1, "atoll", "check-config"), 2, file+":3", "auth")
	must(t, b.n1.WriteFile(file, []byte("configs:\n  "+name+":\n    auth: {username: till, password: hush}\n    tls: {ca_file: /etc/atoll/shop-ca.pem}\n"), 0o600))
	restart(t, b.n1)
	b.start(t, b.app, pod("pulled", name+"/shop/hello:1"))
	b.remove(t, b.app, "pulled")
	onNode(t, b.n1, "rm", file)
}

// startRegistry serves one image, under any name, to those who know the password.
func startRegistry(t *testing.T, user, password string) *httptest.Server {
	t.Helper()
	var archive bytes.Buffer
	program := strings.TrimSuffix(archives(t)[images.Hello], "hello.tar") + "programs/hello"
	must(t, images.Pack(&archive, images.Image{Labels: map[string]string{"from": "a registry"}}, program))
	blobs := map[string][]byte{}
	for in := tar.NewReader(&archive); ; {
		entry, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		blobs[path.Base(entry.Name)], err = io.ReadAll(in)
		must(t, err)
	}
	var index struct{ Manifests []struct{ Digest string } }
	must(t, json.Unmarshal(blobs["index.json"], &index))

	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if u, p, _ := r.BasicAuth(); u != user || p != password {
			w.Header().Set("WWW-Authenticate", `Basic realm="shop"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		digest := path.Base(r.URL.Path)
		if strings.Contains(r.URL.Path, "/manifests/") {
			w.Header().Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
			digest = index.Manifests[0].Digest
		}
		w.Header().Set("Docker-Content-Digest", digest)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(blobs[strings.TrimPrefix(digest, "sha256:")]))
	}))
	t.Cleanup(server.Close)
	return server
}
