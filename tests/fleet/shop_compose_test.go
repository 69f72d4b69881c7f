package fleet_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// kioskCompose has a second till with its own PostgreSQL. The till calls the database db, and the schema step sales_db.
const kioskCompose = `name: kiosk
services:
  sales_db:
    image: ${HUB}/shop/db:1
    entrypoint: start-postgres
    restart: always
    stop_grace_period: 2s
    volumes: [sales:/data]
    networks: {back: {aliases: [db]}}
    healthcheck: {test: [CMD-SHELL, "grep -q ready /data/pg/postmaster.pid"], interval: 10s, start_interval: 1s}
  schema:
    image: ${HUB}/shop/db:1
    command: [-c, "for i in $$(seq 60); do pgbench -h sales_db -U postgres -n -t 1 -f /schema.sql && exit; sleep 1; done; exit 1"]
    volumes: [./schema.sql:/schema.sql]
    networks: [back]
  till:
    image: ${HUB}/shop/till:1
    restart: unless-stopped
    user: "1000:1000"
    mem_limit: 128m
    ports: ["8081:8080"]
    networks: [back, front]
    depends_on:
      sales_db: {condition: service_healthy}
      schema: {condition: service_completed_successfully}
  board:
    image: ${HUB}/shop/db:1
    restart: always
    init: true
    ports: ["8082:80"]
    expose: [80]
    sysctls: {net.ipv4.ip_unprivileged_port_start: 0}
    environment: {SHOP: Oslo, PRICE: "$$(SHOP) $$$$5 $${site}", ADMIN_PASSWORD: "${PIN}"}
    secrets: [pin]
    volumes: [./board:/etc/board:ro]
    networks: [front]
    command:
      - -c
      - echo "$${PRICE} $$(cat /run/secrets/pin /etc/board/en/motto) $$1" >/tmp/index.html; exec httpd -f -p 80 -h /tmp
      - sh
      - ${PIN}
    healthcheck: {test: [CMD, sh, -c, "grep -q ${PIN} /tmp/index.html"], interval: 2s, retries: 1}
networks: {back: {}, front: {}}
volumes: {sales: {}}
secrets:
  pin: {environment: PIN}
`

const kioskPIN = "pin-90210"

// TestShopImportsCompose adds a Compose project to the shop, and checks from the LAN that the project runs as written.
func TestShopImportsCompose(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	s := openShop(t, shopOptions{})
	s.importKiosk()
	kiosk := func(t *testing.T, method, portAndPath string, want ...string) {
		t.Helper()
		began := time.Now()
		eventually(t, 100*time.Second, method+" "+portAndPath, func() error {
			body, err := s.sales.request(t.Context(), method, fmt.Sprintf("http://%s:%s", s.vip, portAndPath), nil)
			if err == nil && slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(body, text) }) {
				return fmt.Errorf("%q lacks one of %q", body, want)
			}
			return err
		})
		s.logf("%s %s after %s", method, portAndPath, time.Since(began).Round(time.Second))
	}
	kubectl := func(args ...string) (string, error) {
		return onNode(t, s.nodes[0], append([]string{"atoll", "kubectl", "-n", "kiosk"}, args...)...)
	}
	hubSays := func(t *testing.T, state string) {
		t.Helper()
		eventually(t, 90*time.Second, "the kiosk "+state+" at the hub", func() error {
			out, err := s.hub.ask("fleet", "app", "show", "kiosk", "--state", state)
			if err == nil && !strings.Contains(out, shopName) {
				return fmt.Errorf("%s", s.hub.atoll("fleet", "app", "show", "kiosk"))
			}
			t.Log(out)
			return err
		})
	}
	step := func(name string, f func(t *testing.T)) {
		if !t.Run(name, f) {
			out, err := kubectl("get", "pods,services,events", "-o", "wide")
			logs, _ := kubectl("logs", "--all-containers", "--prefix", "--ignore-errors", "--selector", "app.kubernetes.io/name")
			t.Log(out, logs, err)
		}
	}

	step("ports, names, files and secrets", func(t *testing.T) {
		kiosk(t, http.MethodPost, "8081/sale/1001", "sold")
		kiosk(t, http.MethodGet, "8081/sales", "1001", "7007")
		kiosk(t, http.MethodGet, "8082/", "$(SHOP) $$5 ${site} "+kioskPIN+"${site} never closes "+kioskPIN)
		hubSays(t, "healthy")
	})
	if t.Failed() {
		return
	}
	step("networks", func(t *testing.T) {
		out, err := kubectl("exec", "deployment/board", "--", "sh", "-c",
			"exec 2>&1; for to in 'till 8080' 'db 5432'; do nc -w 2 $to </dev/null; echo $to $?; done")
		t.Log(out)
		if err != nil || !strings.Contains(out, "till 8080 0") || !strings.Contains(out, "db 5432 1") || strings.Contains(out, "bad address") {
			t.Errorf("the board must reach the till and not the database: %v\n%s", err, out)
		}
	})
	step("a failing health check, and a restart", func(t *testing.T) {
		_, err := kubectl("exec", "deployment/board", "--", "sh", "-c", "rm /tmp/index.html")
		noError(t, err)
		eventually(t, 90*time.Second, "the board's fault at the hub", func() error {
			out, err := s.hub.ask("fleet", "app", "show", "kiosk")
			if err == nil && !strings.Contains(out, "Deployment/kiosk/board") {
				return fmt.Errorf("%s", out)
			}
			t.Log(out)
			return err
		})
		// The exec ends with the container, so its exit code says nothing.
		_, _ = kubectl("exec", "deployment/board", "--", "sh", "-c",
			"for p in /proc/[0-9]*; do grep -q '^httpd' $p/cmdline && kill ${p#/proc/}; done")
		kiosk(t, http.MethodGet, "8082/", kioskPIN)
		hubSays(t, "healthy")
	})
	t.Run("the database's node dies", func(t *testing.T) {
		name, err := kubectl("get", "pods", "--selector", "app.kubernetes.io/name=sales-db", "-o", "jsonpath={.items[0].spec.nodeName}")
		noError(t, err)
		s.kill(s.nodes[slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n.Hostname() == name })])
		kiosk(t, http.MethodPost, "8081/sale/1002", "sold")
		kiosk(t, http.MethodGet, "8081/sales", "1001", "1002")
		kiosk(t, http.MethodGet, "8082/", kioskPIN)
		hubSays(t, "healthy")
	})
	s.awaitSelling()
	s.wantAllSales()
	eventually(t, time.Minute, "a shop at risk", func() error {
		verdict, err := s.hubVerdict()
		if err == nil && verdict.State != wire.AtRisk {
			return fmt.Errorf("%s", verdict.Line(time.Now()))
		}
		return err
	})
}

func (s *shop) importKiosk() {
	project := s.t.TempDir()
	noError(s.t, os.MkdirAll(filepath.Join(project, "board", "en"), 0o755))
	for name, text := range map[string]string{
		"compose.yaml":   kioskCompose,
		".env":           "HUB=" + s.hub.address + "\nPIN=" + kioskPIN + "\n",
		"schema.sql":     "create table if not exists sales(n bigint primary key);\ninsert into sales values (7007) on conflict do nothing;\n",
		"board/en/motto": "${site} never closes\n",
	} {
		noError(s.t, os.WriteFile(filepath.Join(project, name), []byte(text), 0o600))
	}
	out, notes, err := s.hub.try("fleet", "app", "import", filepath.Join(project, "compose.yaml"),
		"--dir", filepath.Join(s.work.dir, "apps", "kiosk"), "--volume-size", "256Mi")
	s.logf("atoll fleet app import\n%s%s", out, notes)
	noError(s.t, err)
	s.work.commit("The kiosk", nil)
	if strings.Contains(s.work.git("log", "--patch"), kioskPIN) {
		s.t.Error("the PIN is in Git")
	}
	s.release = s.work.push()
}
