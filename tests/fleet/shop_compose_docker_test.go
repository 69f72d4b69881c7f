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

const dockerHabits = `name: habits
x-server: &server {image: "${HUB}/shop/web:1", restart: always, stop_grace_period: 1s, entrypoint: [/bin/sh, -c]}
services:
  till:
    <<: *server
    command: ["mkdir -p /data/receipts; echo paid >/data/receipts/1.txt; exec sleep 1d"]
    volumes: [./data:/data, pages:/www]
  web:
    <<: *server
    command: [exec httpd -f -p 8080 -h /www]
    ports: ["8301:8080"]
    volumes: [./data/receipts:/www]
  proxy:
    <<: *server
    command: ["exec nginx -e stderr -g 'daemon off; user root; pid /tmp/pid;'"]
    depends_on: [api]
    ports: ["8303:80"]
    volumes: [./nginx.conf:/etc/nginx/nginx.conf:ro]
  api:
    <<: *server
    user: "1000"
    environment: {TEXT: "$${site}"}
    command: ["echo start >>/state/log; echo first $$TZ $$TEXT $$(cat /www/page /state/log) >/state/index.html; exec httpd -f -p 8080 -h /state"]
    volumes: [pages:/www, ./state:/state, /etc/localtime:/etc/localtime:ro]
volumes: {pages: {}}
`

// TestBehindNginxFromCompose checks from the LAN that imported containers see Docker's files and names, also after a
// release has replaced the pod behind nginx.
func TestBehindNginxFromCompose(t *testing.T) {
	tier.Soak(t, 4*time.Minute, tier.Balancers)
	if os.Getenv("ATOLL_NGINX") == "" {
		t.Skip("needs ATOLL_NGINX, a directory with Debian's package unpacked; `scripts/soak balancer` makes one")
	}
	s := openShop(t, shopOptions{oneNode: true, plainDisks: true})
	nginx := filepath.Join(os.Getenv("ATOLL_NGINX"), "usr/sbin/nginx")
	root := images.Root{
		"/bin/sh": checktest.Must(os.ReadFile("/bin/busybox")), "/bin/nginx": checktest.Must(os.ReadFile(nginx)),
		"/etc/passwd": []byte("root:x:0:0::/:/bin/sh\n"), "/etc/group": []byte("root:x:0:\n"),
		"/var/lib/nginx/empty": nil, "/var/log/nginx/empty": nil, "/www/page": []byte("image\n"),
	}
	noError(t, root.AddLinked(t.Context(), nginx))
	var archive bytes.Buffer
	noError(t, root.Pack(&archive, images.Image{Ref: "registry.atoll.test/web:1"}))
	project := t.TempDir()
	noError(t, os.Mkdir(filepath.Join(project, "state"), 0o755))
	for name, text := range map[string]string{
		"compose.yaml": dockerHabits, ".env": "HUB=" + s.hub.address, "state/log": "project\n", "web.tar": archive.String(),
		"nginx.conf": "events {}\nhttp { server { listen 80; location / { proxy_pass http://api:8080; } } }\n",
	} {
		noError(t, os.WriteFile(filepath.Join(project, name), []byte(text), 0o600))
	}
	s.work.pushArchive("shop/web:1", filepath.Join(project, "web.tar"))
	app := filepath.Join(s.work.dir, "apps", "habits")
	s.hub.atoll("fleet", "app", "import", project, "--dir", app, "--volume-size", "64Mi", "--seed", "pages", "--data", "state")
	s.work.commit("Import", map[string]string{"sites/shop.yaml": "site: " + shopName + "\ntimeZone: Europe/Oslo\n"})
	s.work.push()
	defer func() {
		if t.Failed() {
			t.Log(onNode(t, s.nodes[0], "atoll", "kubectl", "-n", "habits", "logs", "--all-containers", "--prefix", "--ignore-errors", "-l", "app.kubernetes.io/name"))
		}
	}()
	expect := func(portAndPath, want string) {
		t.Helper()
		eventually(t, 2*time.Minute, want, func() error {
			body, err := s.sales.request(t.Context(), http.MethodGet, fmt.Sprintf("http://%s:%s", s.vip, portAndPath), nil)
			if err == nil && strings.TrimSpace(body) != want {
				return fmt.Errorf("got %q", body)
			}
			return err
		})
		s.logf("%s: %s", portAndPath, want)
		s.awaitShown(shopName, `habits +healthy`)
	}
	expect("8301/1.txt", "paid")
	expect("8303/", "first Europe/Oslo ${site} image project start")

	manifest := string(checktest.Must(os.ReadFile(filepath.Join(app, "service-api.yaml"))))
	s.work.commit("Second version", map[string]string{"apps/habits/service-api.yaml": strings.Replace(manifest, "first", "second", 1)})
	s.work.push()
	expect("8303/", "second Europe/Oslo ${site} image project start start")
}
