package fleet_test

import (
	"archive/zip"
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/atollhq/atoll/fleet/git/gittest"
)

const webhookSecret = "known to both"

// pullWithDeployKey makes the hub pull the worktree itself over ssh, so seldom that only a webhook explains a second look. It returns what sends one.
func pullWithDeployKey(w *worktree) (webhook func(secret string) int) {
	h, t := w.h, w.h.t
	key, identity := gittest.Identity(t)
	address, hostKey := gittest.SSHHost(t, w.dir, key)
	w.commit("over ssh", map[string]string{"shop/settings.yaml": settings("ssh")})
	// The source before its secret, as a folder of manifests may have them.
	h.kubectl("patch", "source", "fleet", "--type", "merge", "-p", fmt.Sprintf(`{"spec":{"url":"ssh://git@%s/fleet.git","interval":"1h","secretRef":"deploy","webhookSecretRef":"deploy"}}`, address))
	h.kubectl("-n", "atoll-fleet", "create", "secret", "generic", "deploy", "--from-file", "identity="+write(t, string(identity)),
		"--from-literal", "known_hosts=git.example "+string(ssh.MarshalAuthorizedKey(hostKey)), "--from-literal", "token="+webhookSecret)
	awaitActive(h, awaitCommit(w), 3)
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(t, h.caFile())}}}
	return func(secret string) int {
		body, mac := []byte(`{"ref":"refs/heads/main"}`), hmac.New(sha256.New, []byte(secret))
		mac.Write(body)
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, h.url()+"/v1/webhooks/fleet", bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("X-Hub-Signature-256", fmt.Sprintf("sha256=%x", mac.Sum(nil)))
		answer, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		return answer.StatusCode
	}
}

// shelf is a web server with archives. Hubs that start after it trust it.
type shelf struct{ dir, url string }

func newShelf(t *testing.T) shelf {
	t.Helper()
	dir := t.TempDir()
	web := httptest.NewTLSServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(web.Close)
	t.Setenv("SSL_CERT_DIR", filepath.Dir(write(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})))))
	return shelf{dir, web.URL}
}

func (s shelf) put(t *testing.T, name string, files map[string]string) (url, checksum string) {
	t.Helper()
	tree := fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text), Mode: 0o644}
	}
	var packed bytes.Buffer
	w := zip.NewWriter(&packed)
	if err := errors.Join(w.AddFS(tree), w.Close(), os.WriteFile(filepath.Join(s.dir, name), packed.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	return s.url + "/" + name, fmt.Sprintf("sha256:%x", sha256.Sum256(packed.Bytes()))
}

func releasesArchives(t *testing.T, h *hubProcess, archives shelf) {
	url, checksum := archives.put(t, "menu.zip", map[string]string{
		"menu/Chart.yaml":          "apiVersion: v2\nname: menu\nversion: 1.0.0\n",
		"menu/templates/menu.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: menu}\ndata:\n  dish: {{ .Values.dish | upper }}\n",
	})
	files := first()
	files["menu/app.yaml"] = fmt.Sprintf("engine: helm\narchive: {url: %q, checksum: %q, path: menu}\nvalues: {dish: soup}\n", url, checksum)
	url, checksum = archives.put(t, "fleet.zip", files)
	before := newest(h)
	h.kubectl("patch", "source", "fleet", "--type", "merge", "-p", fmt.Sprintf(`{"spec":{"type":"Archive","url":%q,"checksum":%q}}`, url, checksum))
	eventually(t, time.Minute, "a release of the archive", func() error {
		out, err := h.ask("kubectl", "get", "source", "fleet", "-o", "jsonpath={.status}")
		// The last pull failed at settings.yaml, and its message must not outlive the change of type.
		if err != nil || strings.Contains(out, before) || !strings.Contains(out, "Ready") || strings.Contains(out, "settings.yaml") {
			return fmt.Errorf("the source says %s, %w", out, err)
		}
		return nil
	})
	release := newest(h)
	awaitActive(h, release, 3)
	if out := h.atoll("fleet", "diff", release); !strings.Contains(out, "+  dish: SOUP") {
		t.Error(out)
	}
}
