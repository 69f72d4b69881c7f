package imagepull_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/images/imagepull"
	"github.com/atollhq/atoll/pkg/network/egress"
)

type node struct {
	*imagepull.Manager
	t        *testing.T
	dir      string
	site     settings.Resolved
	route    egress.Route
	environ  []string
	restarts int
}

func (n *node) boot() {
	n.Manager = imagepull.New(imagepull.Config{
		File: filepath.Join(n.dir, "registries.yaml"), HostsDir: filepath.Join(n.dir, "certs.d"),
		AuthFile: filepath.Join(n.dir, "config.d", "auth.toml"), StateDir: filepath.Join(n.dir, "state"),
		Site: func() settings.Resolved { return n.site }, Egress: func() egress.Policy { return egress.Policy{Route: n.route} },
		Restart: func(context.Context) error { n.restarts++; n.environ = n.Prepare(); return nil },
	}, slog.New(slog.DiscardHandler))
	n.environ = n.Prepare()
}

func (n *node) write(name, text string) {
	path := filepath.Join(n.dir, name)
	checktest.NoError(n.t, os.MkdirAll(filepath.Dir(path), 0o700))
	checktest.NoError(n.t, os.WriteFile(path, []byte(text), 0o600))
}

func (n *node) want(name, text string) {
	n.t.Helper()
	if data, err := os.ReadFile(filepath.Join(n.dir, name)); !strings.Contains(string(data), text) {
		n.t.Errorf("%s holds %q, want %q: %v", name, data, text, err)
	}
}

func (n *node) mirror(endpoint string, hosts ...string) {
	n.site.Spec.Registries.Mirrors = map[string]settings.Mirror{}
	for _, host := range hosts {
		n.site.Spec.Registries.Mirrors[host] = settings.Mirror{Endpoint: []string{endpoint}}
	}
}

func (n *node) login(host, password string) {
	n.site.Spec.Registries.Configs = map[string]settings.Registry{host: {Auth: &settings.RegistryAuth{}}}
	n.site.RegistryAuth = map[string]settings.Credentials{host: {Username: "u", Password: password}}
}

// Somebody edits registries.yaml, and weeks later the power fails.
func TestAMistakeInTheFileLeavesItsLastGoodVersion(t *testing.T) {
	n := &node{t: t, dir: t.TempDir()}
	n.write("registries.yaml", "mirrors: {docker.io: {endpoint: [file.example]}}")
	n.boot()
	n.write("registries.yaml", "mirrors: {docker.io: {endpiont: [file.example]}}")
	n.mirror("site.example", "quay.io")
	n.boot()
	if p := n.Problems(); len(p) != 1 || !strings.Contains(p[0].Error(), "registries.yaml:1: ") || remedy.Of(p[0]) == "" {
		t.Errorf("the status says %v", p)
	}
	n.want("certs.d/docker.io/hosts.toml", "file.example")
	n.want("certs.d/quay.io/hosts.toml", "site.example")

	if err := os.RemoveAll(filepath.Join(n.dir, "state")); err != nil { // as a release without site settings leaves the disk
		t.Fatal(err)
	}
	n.site = settings.Resolved{}
	n.boot()
	n.want("certs.d/docker.io/hosts.toml", "file.example")
}

func TestFilesWin(t *testing.T) {
	n := &node{t: t, dir: t.TempDir()}
	n.write("registries.yaml", "mirrors: {index.docker.io: {endpoint: [file.example]}}\nconfigs: {'r:443': {tls: {insecure_skip_verify: true}}}")
	n.write("certs.d/ghcr.io/hosts.toml", "# by hand")
	n.mirror("site.example", "docker.io", "ghcr.io", "quay.io")
	n.login("r", "from-the-site")
	if n.boot(); len(n.Problems()) > 0 {
		t.Fatal(n.Problems())
	}
	n.want("certs.d/docker.io/hosts.toml", "file.example")
	n.want("certs.d/ghcr.io/hosts.toml", "# by hand")
	n.want("certs.d/quay.io/hosts.toml", "site.example")
	n.want("certs.d/r:443/hosts.toml", "skip_verify")
	n.want("config.d/auth.toml", "from-the-site")
	n.write("registries.yaml", "configs: {r: {auth: {username: u, password: from-the-file}}}")
	n.boot()
	n.want("config.d/auth.toml", "from-the-file")
}

func TestContainerdRestartsOnlyForWhatItReadsOnce(t *testing.T) {
	n := &node{t: t, dir: t.TempDir()}
	n.boot()
	for _, step := range []struct {
		name     string
		change   func()
		restarts int
		environ  string
	}{
		{"nothing", func() {}, 0, "[]"},
		{"a mirror", func() { n.mirror("site.example", "docker.io") }, 0, "[]"},
		{"credentials", func() { n.login("r", "one") }, 1, "[]"},
		{"a proxy", func() { n.route.Proxy = "http://proxy:1" }, 2, "HTTPS_PROXY=http://proxy:1"},
		{"a CA", func() { n.route.CAs = "one" }, 3, "SSL_CERT_DIR=/etc/ssl/certs:"},
		{"another CA", func() { n.route.CAs = "two" }, 4, "SSL_CERT_DIR"},
		{"nothing again", func() {}, 4, "SSL_CERT_DIR"},
		{"all removed", func() { n.site, n.route = settings.Resolved{}, egress.Route{} }, 5, "[]"},
	} {
		step.change()
		if err := n.Apply(t.Context()); err != nil || n.restarts != step.restarts || !strings.Contains(fmt.Sprint(n.environ), step.environ) {
			t.Errorf("%s: %d restarts with %v: %v", step.name, n.restarts, n.environ, err)
		}
	}
}

func TestTheSiteCanAcceptAnyCertificateOfARegistry(t *testing.T) {
	n := &node{t: t, dir: t.TempDir()}
	n.site.Spec.Registries.Configs = map[string]settings.Registry{"r:5000": {TLS: &settings.RegistryTLS{InsecureSkipVerify: true}}}
	n.boot()
	n.want("certs.d/r:5000/hosts.toml", "skip_verify = true")
}
