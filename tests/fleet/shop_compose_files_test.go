package fleet_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const listingProject = `name: listing
services:
  web:
    image: "${HUB}/shop/web:1"
    user: "1000"
    restart: always
    stop_grace_period: 1s
    entrypoint: [/bin/sh, -c]
    command: ["cd /m; (find * -type d; find -L . -type f; cat */*; touch x || echo read-only; echo $$MODE) >/www/index.html; exec httpd -f -p 8080 -h /www"]
    environment: {MODE: demo}
    ports: ["8301:8080"]
    tmpfs: [/www]
    volumes: [./migrations:/m:ro]
`

// TestPlainFilesFromCompose checks from the LAN that an imported directory has no symbolic links, also after a release
// that was saved as UTF-16 and that overrides an environment variable.
func TestPlainFilesFromCompose(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	s := openShop(t, shopOptions{oneNode: true, plainDisks: true})
	var archive bytes.Buffer
	root := images.Root{"/bin/sh": checktest.Must(os.ReadFile("/bin/busybox")), "/m/of-the-image": nil}
	noError(t, root.Pack(&archive, images.Image{Ref: "registry.atoll.test/web:1"}))
	project := t.TempDir()
	noError(t, os.MkdirAll(filepath.Join(project, "migrations", "001"), 0o755))
	for name, text := range map[string]string{
		"compose.yaml": listingProject, ".env": "HUB=" + s.hub.address, "migrations/001/up.sql": "first\n", "web.tar": archive.String(),
	} {
		noError(t, os.WriteFile(filepath.Join(project, name), []byte(text), 0o600))
	}
	s.work.pushArchive("shop/web:1", filepath.Join(project, "web.tar"))
	app := filepath.Join(s.work.dir, "apps", "listing")
	s.hub.atoll("fleet", "app", "import", project, "--dir", app)
	defer func() {
		if t.Failed() {
			t.Log(onNode(t, s.nodes[0], "atoll", "kubectl", "-n", "listing", "describe", "pods"))
		}
	}()
	release := func(files map[string]string, want string) {
		t.Helper()
		s.work.commit("Release", files)
		s.work.push()
		eventually(t, 2*time.Minute, want, func() error {
			body, err := s.sales.request(t.Context(), http.MethodGet, fmt.Sprintf("http://%s:8301/", s.vip), nil)
			if err == nil && strings.Join(strings.Fields(body), " ") != want {
				return fmt.Errorf("got %q", body)
			}
			return err
		})
		s.logf("the till sees: %s", want)
		s.awaitShown(shopName, `listing +healthy`)
	}
	release(map[string]string{"sites/shop.yaml": "site: " + shopName + "\n"}, "001 ./001/up.sql first read-only demo")

	files := map[string]string{
		"apps/listing/kustomization.yaml": "resources: [config-migrations.yaml, service-web.yaml]\npatches: [{target: {kind: Deployment}, " +
			"patch: '- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: MODE, value: live}}'}]\n",
	}
	for _, name := range []string{"config-migrations.yaml", "service-web.yaml"} {
		text := strings.Replace(string(checktest.Must(os.ReadFile(filepath.Join(app, name)))), "first", "second", 1)
		files["apps/listing/"+name] = "\xfe\xff\x00" + strings.Join(strings.Split(text, ""), "\x00")
	}
	release(files, "001 ./001/up.sql second read-only live")
}
