package fleet_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
)

// stockDatabase runs at the shop. The NodePort is the direct path, for comparison.
const stockDatabase = `apiVersion: v1
kind: Pod
metadata: {name: stock, namespace: default, labels: {app: stock}}
spec:
  volumes: [{name: data, emptyDir: {}}]
  containers:
  - name: main
    image: ` + database.Image + `
    command: [/bin/start-postgres]
    volumeMounts: [{name: data, mountPath: /data}]
    readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: stock, namespace: default}
spec: {type: NodePort, selector: {app: stock}, ports: [{port: 5432, nodePort: 30432}]}
---
apiVersion: v1
kind: Service
metadata: {name: private, namespace: default}
spec: {selector: {app: stock}, ports: [{port: 5432}]}
`

const stockExport = `apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: stock
  namespace: default
  annotations: {atoll.dev/export-to-sites: %q, atoll.dev/export-to-hub: "true"}
`

const serviceImport = `---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata:
  name: %s
  namespace: default
  annotations: {atoll.dev/import-from-sites: %q}
spec: {type: ClusterSetIP, ports: [{name: sql, port: 5432}]}
`

const reportsPod = `apiVersion: v1
kind: Pod
metadata: {name: reports, namespace: default}
spec:
  containers: [{name: main, image: "` + database.Image + `", command: [/bin/sh, -c, "sleep 1000000"]}]
`

const stockAtShop = "shop-7.stock.default.svc.clusterset.local"

// twoSites are a shop that exports PostgreSQL and a head office that imports it.
type twoSites struct {
	t        *testing.T
	lab      *lab.Lab
	hubs     []*hubProcess // the shop uses the first, the head office the last
	work     *worktree
	shop, hq *lab.Node
}

func newTwoSites(t *testing.T, replicas int) *twoSites {
	t.Helper()
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 2, Images: []string{databaseImage(t)}})
	s := &twoSites{t: t, lab: l, shop: l.Site(1).Node(1), hq: l.Site(2).Node(1)}
	var shared []string
	if replicas > 1 {
		shared = []string{"--datastore", databaseOnSocket(t), "--secret-file", write(t, "of both hubs, and of nobody else\n")}
	}
	for i := range replicas {
		h := hubInLab(t, l)
		if replicas > 1 {
			h.address = strings.TrimSuffix(h.address, "443") + fmt.Sprint(443+i)
			h.flags = slices.Concat(shared, []string{"--peer-url", h.url()})
		}
		h.start()
		s.hubs = append(s.hubs, h)
	}
	s.enrol(s.shop, "shop-7", s.hubs[0])
	s.enrol(s.hq, "hq", s.hubs[replicas-1])
	s.work = newWorktree(s.hubs[0], "ann")
	s.work.commit("stock and reports", map[string]string{
		"fleet.yaml":     "fleet: 1\n",
		"stock/app.yaml": "targets: [{sites: name=shop-7}]\n", "stock/stock.yaml": stockDatabase, "stock/export.yaml": fmt.Sprintf(stockExport, "hq"),
		"reports/app.yaml": "targets: [{sites: name=hq}]\n", "reports/pod.yaml": reportsPod,
		"reports/imports.yaml": fmt.Sprintf(serviceImport, "stock", "shop-7") + fmt.Sprintf(serviceImport, "private", "shop-7"),
	})
	s.work.push()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	powerOn(ctx, t, s.shop, s.hq)
	s.awaitQuery(stockAtShop)
	return s
}

func databaseImage(t *testing.T) string {
	t.Helper()
	root, err := lab.Repository()
	noError(t, err)
	image, err := database.BuildImage(t.Context(), filepath.Join(root, "out", "images"))
	if errors.Is(err, database.ErrNotInstalled) {
		t.Skip(err)
	}
	noError(t, err)
	return image
}

// databaseOnSocket returns a URL that also works in the lab's network namespaces.
func databaseOnSocket(t *testing.T) string {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), fleetDatabase(t))
	noError(t, err)
	var dir string
	noError(t, conn.QueryRow(t.Context(), "SHOW unix_socket_directories").Scan(&dir))
	noError(t, conn.Close(t.Context()))
	return fmt.Sprintf("postgres://atoll@/fleet?host=%s&port=%d", dir, conn.Config().Port)
}

func (s *twoSites) enrol(n *lab.Node, name string, h *hubProcess) {
	s.t.Helper()
	token := h.atoll("fleet", "token", "create", "--site", name, "--servers", "0", "--label", "name="+name)
	noError(s.t, n.Configure(func(c *lab.Config) { c.Args = []string{"--hub", h.url(), "--hub-token", token} }))
}

// pgbench repeats a statement from the pod at the head office.
func (s *twoSites) pgbench(host, statement string, flags ...string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	command := []string{"atoll", "kubectl", "exec", "-i", "reports", "--", "pgbench", "-n", "-f", "-", "-U", "postgres", "-h", host}
	return s.hq.ExecInput(ctx, []byte(statement), append(command, flags...)...)
}

func (s *twoSites) awaitQuery(host string) {
	s.t.Helper()
	eventually(s.t, 4*time.Minute, "a query at "+host, func() error {
		_, err := s.pgbench(host, "SELECT 1", "-t", "1")
		if err != nil {
			out, _ := onNode(s.t, s.hq, "atoll", "kubectl", "get", "serviceimport", "stock", "-o", "jsonpath={.status}")
			return fmt.Errorf("%w; the import says: %s", err, out)
		}
		return nil
	})
}

// awaitReason waits until an import of the head office explains a failure with that text.
func (s *twoSites) awaitReason(name, text string) {
	s.t.Helper()
	eventually(s.t, time.Minute, "import "+name+" saying "+text, func() error {
		time.Sleep(time.Second)
		out, err := onNode(s.t, s.hq, "atoll", "kubectl", "get", "serviceimport", name, "-o", "jsonpath={.status.conditions[*].message}")
		if err == nil && !strings.Contains(out, text) {
			err = fmt.Errorf("it says %q", out)
		}
		return err
	})
}

// addressOf returns the clusterset IP and port of an import.
func (s *twoSites) addressOf(name string) string {
	s.t.Helper()
	ip, err := onNode(s.t, s.hq, "atoll", "kubectl", "get", "serviceimport", name, "-o", "jsonpath={.spec.ips[0]}")
	noError(s.t, err)
	return net.JoinHostPort(ip, "5432")
}

// connect opens a PostgreSQL session from the head office's node.
func (s *twoSites) connect(address string) (*pgx.Conn, error) {
	cfg, err := pgx.ParseConfig("postgres://postgres@" + address + "/postgres?sslmode=disable&connect_timeout=20")
	if err != nil {
		return nil, err
	}
	cfg.DialFunc = s.hq.Dial
	conn, err := pgx.ConnectConfig(s.t.Context(), cfg)
	if err == nil {
		s.t.Cleanup(func() { _ = conn.PgConn().Conn().Close() })
	}
	return conn, err
}

// forward runs `atoll fleet service forward` beside a hub, and returns the port on which it listens there.
func (s *twoSites) forward(h *hubProcess, target string) (port string) {
	s.t.Helper()
	args := slices.Concat(h.in, []string{binary(s.t), "fleet", "service", "forward", target, "--kubeconfig", h.kubeconfig()})
	cmd := exec.CommandContext(s.t.Context(), args[0], args[1:]...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	noError(s.t, err)
	noError(s.t, cmd.Start())
	s.t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	line, err := bufio.NewReader(out).ReadString('\n')
	if errors.Is(err, io.EOF) {
		s.t.Fatal("the command has ended")
	}
	return strings.TrimSpace(line[strings.LastIndex(line, ":")+1:])
}
