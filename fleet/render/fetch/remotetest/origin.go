// Package remotetest serves charts, files and Git repositories on loopback, for tests of remote sources.
package remotetest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// Origin is one HTTPS host with a private CA. It has a chart repository at /charts, a registry at /v2, stock Git's
// http-backend at /git, and any other file that a test puts there.
type Origin struct {
	*httptest.Server
	Host   string // 127.0.0.1:PORT
	CA     []byte // PEM
	GitDir string // holds the Git repositories

	t        *testing.T
	mu       sync.Mutex
	password string
	files    map[string][]byte
	moved    map[string]string
	versions map[string][]string // by chart, in the chart repository
	tags     map[string][]string // by chart, in the registry
	logins   []string
}

// New starts an origin. With a password it answers only to that, under any username.
func New(t *testing.T, password string) *Origin {
	t.Helper()
	o := &Origin{
		t: t, password: password, GitDir: t.TempDir(),
		files: map[string][]byte{}, moved: map[string]string{}, versions: map[string][]string{}, tags: map[string][]string{},
	}
	o.Server = httptest.NewUnstartedServer(http.HandlerFunc(o.serve))
	o.Config.ErrorLog = log.New(io.Discard, "", 0) // handshakes fail on purpose
	o.StartTLS()
	t.Cleanup(o.Close)
	o.Host = strings.TrimPrefix(o.URL, "https://")
	o.CA = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: o.Certificate().Raw})
	return o
}

func (o *Origin) serve(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	o.logins = append(o.logins, r.Header.Get("Authorization"))
	data, found := o.files[r.URL.Path]
	moved := o.moved[r.URL.Path]
	o.mu.Unlock()
	_, password, _ := r.BasicAuth()
	switch {
	case o.password != "" && password != o.password:
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		http.Error(w, "private page", http.StatusUnauthorized)
	case moved != "":
		http.Redirect(w, r, moved, http.StatusTemporaryRedirect)
	case found:
		if strings.Contains(r.URL.Path, "/manifests/") {
			w.Header().Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
			w.Header().Set("Docker-Content-Digest", Digest(data))
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(data)))
		_, _ = w.Write(data) // the client reports it
	case strings.HasPrefix(r.URL.Path, "/git/"):
		git, _ := exec.LookPath("git") // Git has reported a missing one
		backend := cgi.Handler{
			Path: git, Args: []string{"http-backend"}, Root: "/git", Stderr: io.Discard,
			Env: []string{"GIT_PROJECT_ROOT=" + o.GitDir, "GIT_HTTP_EXPORT_ALL=1"},
		}
		backend.ServeHTTP(w, r)
	default:
		http.Error(w, "private page", http.StatusNotFound)
	}
}

// Put serves data at a path, and returns its URL.
func (o *Origin) Put(path string, data []byte) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.files[path] = data
	return o.URL + path
}

// Redirect sends requests for a path to a URL.
func (o *Origin) Redirect(path, to string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.moved[path] = to
}

// Logins returns the Authorization header of every request so far.
func (o *Origin) Logins() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.logins)
}

// Digest is the SHA-256 digest of data, as fleet.lock and registries write it.
func Digest(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

// Package packages a chart whose only object is the ConfigMap named after the chart or its alias. The ConfigMap holds
// the chart's version and the value `note`. more replaces and adds files.
func Package(t *testing.T, name, version string, more map[string]string) []byte {
	t.Helper()
	files := map[string]string{
		"Chart.yaml": fmt.Sprintf("apiVersion: v2\nname: %s\nversion: %s\n", name, version), "templates/map.yaml": Template,
	}
	maps.Copy(files, more)
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	archive := tar.NewWriter(compressed)
	var err error
	for _, file := range slices.Sorted(maps.Keys(files)) {
		err = errors.Join(err, archive.WriteHeader(&tar.Header{Name: name + "/" + file, Mode: 0o644, Size: int64(len(files[file]))}))
		_, writeErr := io.WriteString(archive, files[file])
		err = errors.Join(err, writeErr)
	}
	if err := errors.Join(err, archive.Close(), compressed.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// Template is the template of the charts that Package makes.
const Template = `apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Chart.Name }}}
data: {from: "{{ .Chart.Version }}{{ .Values.note }}"}
`

// Publish adds a package to the chart repository at /charts.
func (o *Origin) Publish(name, version string, data []byte) {
	o.Put(fmt.Sprintf("/charts/%s-%s.tgz", name, version), data)
	o.versions[name] = append(o.versions[name], version)
	index := "apiVersion: v1\nentries:\n"
	for _, chart := range slices.Sorted(maps.Keys(o.versions)) {
		index += "  " + chart + ":\n"
		for _, v := range o.versions[chart] {
			index += fmt.Sprintf("  - name: %s\n    urls:\n    - %s-%s.tgz\n    version: %s\n", chart, chart, v, v)
		}
	}
	o.Put("/charts/index.yaml", []byte(index))
}

// Push adds a package to the registry, as oci://HOST/team/NAME.
func (o *Origin) Push(name, version string, data []byte) {
	tag, base := strings.ReplaceAll(version, "+", "_"), "/v2/team/"+name
	o.Put(base+"/blobs/"+Digest(data), data)
	o.Put(base+"/manifests/"+tag, fmt.Appendf(nil,
		`{"schemaVersion":2,"layers":[{"mediaType":"application/vnd.cncf.helm.chart.content.v1.tar+gzip","digest":%q,"size":%d}]}`,
		Digest(data), len(data)))
	o.tags[name] = append(o.tags[name], strconv.Quote(tag))
	o.Put(base+"/tags/list", []byte(`{"tags":[`+strings.Join(o.tags[name], ",")+`]}`))
}

// Git runs git in the repository at /git/NAME, and creates that first.
func (o *Origin) Git(name string, args ...string) string {
	o.t.Helper()
	dir := filepath.Join(o.GitDir, name)
	if _, err := os.Stat(dir); err != nil {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			o.t.Fatal(err)
		}
		o.Git(name, "init", "-q", "-b", "main")
	}
	cmd := exec.CommandContext(o.t.Context(), "git", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		o.t.Fatalf("git %v: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// Commit writes files into the repository at /git/NAME, and returns the commit.
func (o *Origin) Commit(name string, files map[string]string) string {
	o.t.Helper()
	o.Git(name, "status", "-s")
	Write(o.t, filepath.Join(o.GitDir, name), files)
	o.Git(name, "add", "-A")
	o.Git(name, "commit", "-q", "-m", "change")
	return o.Git(name, "rev-parse", "HEAD")
}

// Write writes files below dir.
func Write(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}
