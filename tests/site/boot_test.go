package site_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/node/inventory"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/clock"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// counterApp keeps its sales on a local volume of one node, and has a port on the LAN.
const counterApp = `
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %[1]s}, spec: {storageClassName: local-path, accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: %[1]s}, data: {prices: "tea 2"}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      nodeSelector: {kubernetes.io/hostname: %[1]s}
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: %[1]s}}, {name: config, configMap: {name: %[1]s}}]
      initContainers: [{name: first, image: "registry.atoll.test/hello:1", args: [once]}]
      containers:
      - name: main
        image: registry.atoll.test/hello:1
        ports: [{containerPort: 8080, hostPort: 9000}]
        volumeMounts: [{name: data, mountPath: /data}, {name: config, mountPath: /config}]
        readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 2}
---
{apiVersion: v1, kind: Service, metadata: {name: %[1]s}, spec: {type: LoadBalancer, selector: {app: %[1]s}, ports: [{port: %[2]d, targetPort: 8080}]}}
`

const (
	runtimeDir    = inventory.DataDir + "/agent/containerd/"
	metaDB        = runtimeDir + "io.containerd.metadata.v1.bolt/meta.db"
	snapshotterDB = runtimeDir + "io.containerd.snapshotter.v1.overlayfs/metadata.db"
	rebuiltNote   = "the container runtime's database was rebuilt"
)

// counters is a site without an uplink, whose first node is its only server. Each node has an app that sells.
type counters struct {
	lab    *lab.Lab
	nodes  []*lab.Node
	client *http.Client
	sold   map[*lab.Node][]string
}

func openCounters(t *testing.T, nodes int) *counters {
	l := lab.New(t, lab.Options{Nodes: nodes, Binary: os.Getenv(envBinary), RestartAfter: time.Second})
	must(t, l.Up(within(t, 2*time.Minute, "the first start")))
	router, err := l.Site(1).RouterPID()
	must(t, err)
	c := &counters{
		lab: l, nodes: l.Site(1).Nodes(), sold: map[*lab.Node][]string{},
		client: &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DialContext: dialFrom(router), DisableKeepAlives: true}},
	}
	on(t, c.nodes[0], "atoll", "kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=privileged") // for the host port
	for i, n := range c.nodes {
		apply(t, c.nodes[0], fmt.Sprintf(counterApp, n.Hostname(), 8001+i))
	}
	must(t, l.Site(1).CutWAN())
	c.sell(t)
	return c
}

func (c *counters) get(ctx context.Context, n *lab.Node, port int, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:%d%s", n.Address(), port, path), nil)
	if err != nil {
		return "", err
	}
	response, err := c.client.Do(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}

// sell waits until each app takes a sale from the LAN, has all earlier ones, and answers on its host port too.
func (c *counters) sell(t *testing.T) {
	t.Helper()
	began := time.Now()
	for i, n := range c.nodes {
		item := fmt.Sprintf("item-%d-", len(c.sold[n]))
		err := lab.Poll(within(t, 100*time.Second, "a sale on "+n.Name()), func(ctx context.Context) error {
			if _, err := c.get(ctx, n, 8001+i, "/sales?add="+item); err != nil {
				return err
			}
			sales, err := c.get(ctx, n, 9000, "/sales")
			if err != nil {
				return err
			}
			if slices.ContainsFunc(append(c.sold[n], item), func(item string) bool { return !strings.Contains(sales, item) }) {
				return fmt.Errorf("sold %v, but the app has %q", c.sold[n], sales)
			}
			if prices, err := c.get(ctx, n, 9000, "/read?path=/config/prices"); err != nil || prices != "tea 2" {
				return errors.Join(fmt.Errorf("the ConfigMap reads %q", prices), err)
			}
			return nil
		})
		if err != nil {
			t.Fatalf("%v\n%s\n%s", err, try(t, n, "atoll", "status"), try(t, c.nodes[0], "atoll", "kubectl", "describe", "pods"))
		}
		c.sold[n] = append(c.sold[n], item)
	}
	t.Logf("all nodes sell after %s", time.Since(began).Round(100*time.Millisecond))
}

// boot cuts the power of all nodes, and calls meanwhile for each before atoll starts again.
func (c *counters) boot(t *testing.T, meanwhile func(*lab.Node)) {
	t.Helper()
	ctx := within(t, time.Minute, "a power cut")
	must(t, c.lab.Kill(ctx, c.nodes...))
	for _, n := range c.nodes {
		must(t, n.PowerOn(ctx))
		meanwhile(n)
	}
	for _, n := range c.nodes {
		must(t, n.Start(ctx))
	}
}

// step ends the test when a step fails, since the next one needs a site that sells.
func (*counters) step(t *testing.T, name string, run func(*testing.T)) {
	t.Helper()
	if !t.Run(name, run) {
		t.FailNow()
	}
}

func TestBootWithWrongClock(t *testing.T) {
	tier.Full(t, 4*time.Minute)
	if err := clock.Supported(); err != nil {
		t.Skip(err)
	}
	c := openCounters(t, 1)
	n := c.nodes[0]
	wall := n.WallClock(t.Context())
	// The kubelet must go on probing the app, replace it when it ends, and probe its successor.
	crash := func(t *testing.T) {
		_, err := c.get(t.Context(), n, 9000, "/sick")
		must(t, err)
		eventually(t, 90*time.Second, "the sick app leaving its Service", func(ctx context.Context) error {
			if _, err := c.get(ctx, n, 8001, "/"); err == nil {
				return errors.New("it answers")
			}
			return nil
		})
		_, _ = c.get(t.Context(), n, 9000, "/exit?code=1") // it may not answer
		c.sell(t)
	}
	for _, row := range []struct {
		name   string
		offset time.Duration
	}{
		{"three hours back", -3 * time.Hour},
		{"in 1970", -time.Since(time.Unix(60, 0))},
		{"three hours ahead", 3 * time.Hour},
	} {
		c.step(t, row.name+", then right", func(t *testing.T) {
			c.boot(t, func(*lab.Node) { must(t, wall.Set(row.offset)) })
			c.sell(t)
			r, err := report(t.Context(), n)
			must(t, err)
			if off := time.Until(r.Now) - row.offset; off.Abs() > time.Minute {
				t.Fatalf("the node's clock says %s", r.Now)
			}
			must(t, wall.Set(0))
			crash(t)
		})
	}
	c.step(t, "a step back while running", func(t *testing.T) {
		c.boot(t, func(*lab.Node) {})
		c.sell(t)
		must(t, wall.Set(-30*time.Minute))
		crash(t)
	})
}

func TestBootWithDamagedRuntime(t *testing.T) {
	tier.Full(t, 4*time.Minute)
	c := openCounters(t, 1)
	n := c.nodes[0]
	// As with an image from a registry, the node now has the only copy in the site.
	on(t, n, "sh", "-c", "rm "+inventory.DataDir+"/agent/images/*")
	eventually(t, time.Minute, "the catalog of images", func(context.Context) error {
		_, err := n.ReadFile(runtimeDir + "image-catalog.json")
		return err
	})
	c.step(t, "sound databases stay", func(t *testing.T) {
		c.boot(t, func(*lab.Node) {})
		c.sell(t)
		if status := try(t, n, "atoll", "status"); strings.Contains(status, "rebuilt") {
			t.Error(status)
		}
	})
	for _, row := range []struct {
		name  string
		how   lab.Damage
		files []string
	}{
		{"meta.db has only its headers", lab.Hollowed, []string{metaDB}},
		{"meta.db is missing", lab.Missing, []string{metaDB}},
		{"the snapshotter's database has only its headers", lab.Hollowed, []string{snapshotterDB}},
		{"both are zeroed", lab.Zeroed, []string{metaDB, snapshotterDB}},
	} {
		c.step(t, row.name, func(t *testing.T) {
			c.boot(t, func(*lab.Node) { must(t, n.Damage(row.how, row.files...)) })
			c.sell(t)
			for _, part := range append(row.files, rebuiltNote) {
				wantStatus(t, 30*time.Second, n, part)
			}
		})
	}
	c.step(t, "under running pods, none of which may run twice", func(t *testing.T) {
		must(t, n.Stop(within(t, time.Minute, "the stop")))
		must(t, n.Damage(lab.Hollowed, metaDB))
		must(t, n.Start(t.Context()))
		wantStatus(t, time.Minute, n, rebuiltNote)
		c.sell(t)
		if apps := strings.Fields(on(t, n, "pidof", "hello")); len(apps) != 1 {
			t.Errorf("the app has the processes %v", apps)
		}
		t.Log(try(t, n, "atoll", "status"))
	})
}

// A server and an agent lose all their rebuilt files at once.
func TestBootWithDamagedFiles(t *testing.T) {
	tier.Full(t, 5*time.Minute)
	c := openCounters(t, 2)
	for _, how := range []lab.Damage{lab.Zeroed, lab.Truncated, lab.Missing} {
		c.step(t, string(how), func(t *testing.T) {
			c.boot(t, func(n *lab.Node) {
				files, err := n.RebuiltFiles()
				must(t, errors.Join(err, n.Damage(how, files...)))
				t.Logf("%s: %d files", n.Name(), len(files))
			})
			c.sell(t)
			for _, n := range c.nodes {
				eventually(t, 90*time.Second, "a healthy "+n.Name(), func(ctx context.Context) error {
					r, err := report(ctx, n)
					if err == nil && (!r.Healthy || r.Node != n.Hostname()) {
						err = fmt.Errorf("%q: %+v", r.Node, r.Problems)
					}
					return err
				})
			}
			on(t, c.nodes[0], "atoll", "snapshot", "save") // needs the snapshot key
		})
	}
	c.step(t, "an irreplaceable file is named and left alone", func(t *testing.T) { c.damageIrreplaceable(t, c.nodes[0]) })
}

func (c *counters) damageIrreplaceable(t *testing.T, n *lab.Node) {
	must(t, n.Configure(func(c *lab.Config) { c.RestartAfter, c.Args = 0, nil }))
	must(t, c.lab.Kill(t.Context(), c.nodes...))
	must(t, n.PowerOn(t.Context()))
	for _, name := range []string{
		"tls/server-ca.crt", "tls/client-ca.key", "tls/service-account.key", "cred/encryption-config.json",
		"box/identity.key", "box/forming.json", "site-token", "token",
	} {
		file := inventory.DataDir + "/server/" + name
		whole, err := n.ReadFile(file)
		must(t, err)
		before, err := n.Logs()
		must(t, errors.Join(err, n.Damage(lab.Zeroed, file), n.Start(t.Context())))
		_, err = n.WaitExit(within(t, time.Minute, "the refusal to start without "+name))
		must(t, err)
		log, err := n.Logs()
		must(t, err)
		if _, said, _ := strings.Cut(log[len(before):], "Error: "); !strings.Contains(said, file) || !strings.Contains(said, "Try: ") {
			t.Errorf("with a zeroed %s the node says: %s", name, said)
		} else {
			t.Log(said)
		}
		if now, err := n.ReadFile(file); err != nil || !slices.Equal(now, make([]byte, len(whole))) {
			t.Errorf("%s was changed: %v", name, err)
		}
		must(t, n.WriteFile(file, whole, 0o600))
	}
	c.boot(t, func(*lab.Node) {})
	c.sell(t)
}
