package fleet_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// regionTill runs from the parent's registry, needs a secret, and is reached from the LAN.
const regionTill = `apiVersion: apps/v1
kind: Deployment
metadata:
  name: till
  labels: {atoll.dev/needed-to-trade: "true"}
spec:
  selector: {matchLabels: {app: till}}
  template:
    metadata: {labels: {app: till}}
    spec:
      containers:
        - name: till
          image: %s/shop/till:1
          env:
            - {name: VERSION, value: %q}
            - {name: %s, value: "yes"}
            - {name: GRACE, value: 3s}
            - {name: PASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
          readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: till}
spec: {selector: {app: till}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: till}
spec:
  ingressClassName: atoll
  rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: till, port: {number: 80}}}}]}}]
`

// regionShop is a site of one node in a region, with a till on its LAN that never stops selling.
type regionShop struct {
	name   string
	region *regionHub
	sales  *salesLog
}

func (s regionShop) awaitVersion(t *testing.T, version string) {
	t.Helper()
	eventually(t, 3*time.Minute, s.name+" selling with "+version, func() error {
		if last, _ := s.sales.streak(); last.err != nil || !strings.Contains(last.version, version) {
			return fmt.Errorf("the last sale: %q, %w", last.version, last.err)
		}
		return nil
	})
}

func (s regionShop) expectVersion(t *testing.T, version string) {
	t.Helper()
	if last, _ := s.sales.streak(); last.err != nil || !strings.Contains(last.version, version) {
		t.Errorf("%s should sell with %s: %q, %v", s.name, version, last.version, last.err)
	}
}

// openRegionShops starts a parent, two regions and a shop in each.
func openRegionShops(t *testing.T) (parent *hubProcess, shops []regionShop) {
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 2, Nodes: 1, Servers: 1, RestartAfter: time.Second, Images: []string{}})
	parent = hubInLab(t, l)
	parent.start()
	host, _, err := net.SplitHostPort(parent.address)
	noError(t, err)
	var nodes []*lab.Node
	var selling sync.WaitGroup
	t.Cleanup(selling.Wait)
	for i, name := range []string{"east", "west"} {
		s := regionShop{name: "shop-" + name, region: addRegion(parent, name, net.JoinHostPort(host, fmt.Sprint(8443+i)))}
		token, node := parent.atoll("fleet", "site", "add", "--region", name, "--servers", "0", s.name), l.Site(i+1).Node(1)
		noError(t, node.Configure(func(c *lab.Config) { c.Args = []string{"--hub", s.region.url(), "--hub-token", token} }))
		router, err := l.Site(i + 1).RouterPID()
		noError(t, err)
		// The program answers at its root, so a sale's path goes into the query.
		s.sales = &salesLog{netns: fmt.Sprintf("/proc/%d/ns/net", router), address: node.Address().String() + "/?", forgiven: map[int64]bool{}}
		s.sales.patience.Store(int64(10 * time.Second))
		selling.Go(func() { s.sales.run(t.Context()) })
		shops, nodes = append(shops, s), append(nodes, node)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	powerOn(ctx, t, nodes...)
	return parent, shops
}

// Two shops in two regions keep selling through a bad release, a cut, a hold, an undo and a move.
func TestShopRegions(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	root, err := lab.Repository()
	noError(t, err)
	hello := filepath.Join(t.TempDir(), "hello")
	noError(t, lab.BuildStatic(t.Context(), root, "./tests/images/hello", hello))
	program, err := os.ReadFile(hello)
	noError(t, err)
	parent, shops := openRegionShops(t)
	east, west, w := shops[0], shops[1], newWorktree(parent, "ann")
	push := func(version, variable, deadline string) string {
		w.commit("Till "+version, map[string]string{
			"fleet.yaml":     "fleet: 1\nnamespace: default\nstrategy: {waves: [{name: all, percent: 100}], halt: {failures: 1}, progressDeadline: " + deadline + "}\n",
			"shop/app.yaml":  "{}\n",
			"shop/till.yaml": fmt.Sprintf(regionTill, parent.address, version, variable),
		})
		return w.push()
	}
	both := func(version, release string) {
		t.Helper()
		for _, s := range shops {
			s.awaitVersion(t, version)
			awaitRegionSites(parent, s.region.name, release, 1)
		}
	}

	t.Log("The image is only at the parent, and the secret is encrypted to the three hubs.")
	w.pushImage("shop/till:1", "hello", program)
	encryptedSecret(w)
	good := push("v-one", "WELL", "3m")
	both("v-one", good)
	parent.awaitRollout(good, api.RolloutDone)
	parent.awaitOutput(`2 can trade`, "fleet", "status")
	opened := time.Now()

	t.Log("Remote kubectl passes through, with the parent's grants.")
	at := func(s regionShop, args ...string) []string {
		return append([]string{"kubectl", "--server", parent.url() + "/sites/" + s.name + "/k8s"}, args...)
	}
	parent.expectOutput(false, `till-\S+ +1/1 +Running`, at(west, "get", "pods")...)
	parent.expectOutput(false, `hello from till`, at(east, "exec", "deploy/till", "--", "/bin/hello", "once")...)
	viewer := parent.atoll("fleet", "user", "create", "vera", "--role", "viewer", "--sites", "fleet.atoll.dev/region=east")
	asViewer := func(s regionShop, args ...string) []string {
		return at(s, append([]string{"--kubeconfig", os.DevNull, "--certificate-authority", parent.caFile(), "--token", viewer}, args...)...)
	}
	parent.awaitOutput(`till-`, asViewer(east, "get", "pods")...)
	parent.expectOutput(true, `(?i)forbidden.*vera`, asViewer(east, "delete", "deploy/till")...)
	parent.expectOutput(true, ``, asViewer(west, "get", "pods")...)

	t.Log("A bad release stops in east, and west never gets it.")
	bad := push("v-bad", "UNHEALTHY", "20s")
	t.Log(parent.awaitRollout(bad, api.RolloutHalted).Status.Message)
	parent.awaitOutput(`(?s)Halted in region east.*shop-east: .*rolled back`, "fleet", "status")
	west.region.expectOutput(true, "not found", "kubectl", "get", "release", bad)
	parent.expectOutput(false, `^1$`, at(west, "get", "deploy/till", "-o", "jsonpath={.metadata.generation}")...)
	for _, s := range shops {
		s.expectVersion(t, "v-one")
		if st, err := parent.site(s.name); err != nil || !st.Trade.Trades() {
			t.Errorf("%s sells, but the parent says %+v, %v", s.name, st.Trade, err)
		}
	}

	t.Log("East is cut off: its site is unknown, one alert fires, and a push waits. A hold made meanwhile holds east when it returns.")
	east.region.cut()
	next := push("v-two", "WELL", "3m")
	parent.awaitOutput(`(?s)1 connected.*1 unknown.*1 can trade.*Waiting, region east does not reach`, "fleet", "status")
	parent.expectOutput(true, "region east does not reach", at(east, "get", "pods")...)
	east.region.expectOutput(false, `till-\S+ +1/1 +Running`, "kubectl", "--server", east.region.url()+"/sites/shop-east/k8s", "get", "pods")
	if alerts := parent.awaitOutput(`RegionLost`, "fleet", "alerts"); strings.Count(alerts, "RegionLost") != 1 || strings.Contains(alerts, "SiteLost") {
		t.Error("the cut should raise one alert")
	}
	parent.atoll("fleet", "rollout", "hold", "--reason", "a test", next)
	east.region.heal()
	east.region.awaitOutput(`^Held`, "kubectl", "get", "rollout", next, "-o", "jsonpath={.status.state}: {.spec.reason}")
	east.expectVersion(t, "v-one")
	west.expectVersion(t, "v-one")

	t.Log("A resume and an undo reach both.")
	parent.atoll("fleet", "rollout", "resume", "--reason", "a test", next)
	both("v-two", next)
	parent.awaitRollout(next, api.RolloutDone)
	parent.expectOutput(false, "", "fleet", "rollout", "undo", "--reason", "a test", "--to", good, next)
	both("v-one", good)

	t.Log("East's shop moves to west.")
	parent.expectOutput(false, "", "fleet", "site", "move", "--to", "west", east.name)
	awaitRegionSites(parent, "west", good, 2)
	parent.awaitOutput(`(?m)^east +1 +Connected +0 `, "fleet", "hub", "list")
	parent.expectOutput(false, `till-\S+ +1/1 +Running`, at(east, "get", "pods")...)
	parent.awaitOutput(`2 can trade`, "fleet", "status")

	for _, s := range shops {
		refused := s.sales.refused(opened)
		t.Logf("%s: %d sales, %d refused", s.name, len(s.sales.since(opened)), len(refused))
		if len(refused) > 0 {
			t.Errorf("%s first refused a sale at %s: %v", s.name, refused[0].began, refused[0].err)
		}
	}
}
