package site_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netns"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/lab"
)

// tillMark is how soon after a fault, or after pods have restarted, every request must be answered again.
const tillMark = 20 * time.Second

// Ports of the till's Services. The apps are alike, so only a page's text shows that one has the other's address.
const (
	ingressPort     = 80
	menuPort        = 8001
	ordersPort      = 8002
	ordersLocalPort = 8003 // externalTrafficPolicy Local
	menuEchoPort    = 8011
	ordersEchoPort  = 8012 // closed by a NetworkPolicy
)

// tillApp is a DaemonSet whose pages name the pod and its node. /sick and /well change a pod's readiness.
const tillApp = `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 2
      containers:
      - name: main
        image: registry.atoll.test/hello:1
        env: [{name: VERSION, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
        ports: [{name: http, containerPort: 8080}]
        readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 2}
---
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec:
  type: LoadBalancer
  selector: {app: %[1]s}
  ports: [{name: http, port: %[2]d, targetPort: http}, {name: echo, port: %[3]d, targetPort: 8081}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: %[1]s}
spec:
  rules: [{host: %[1]s.shop.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: %[1]s, port: {name: http}}}}]}}]
`

const tillExtras = `
apiVersion: v1
kind: Service
metadata: {name: orders-local}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector: {app: orders}
  ports: [{port: %d, targetPort: http}]
---
apiVersion: v1
kind: Service
metadata: {name: orders-pods}
spec: {clusterIP: None, selector: {app: orders}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: orders}
spec:
  podSelector: {matchLabels: {app: orders}}
  ingress: [{ports: [{port: 8080}]}]
`

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// till is a client on the site's LAN, of two apps that have a pod on every node.
type till struct {
	dial      dialFunc
	vip       netip.Addr // zero: the site has none
	noAPI     bool       // no server can be reached, so the Service kubernetes is not tried
	noIngress bool       // the nodes run the first release
	onNode    bool       // requests come from a node, which no NetworkPolicy keeps from its own pods
}

// openTill deploys the apps and waits until the nodes serve them. Until the test ends, the till keeps requesting pages
// from every node in the background, and fails the test if one app ever answers for the other.
func openTill(t *testing.T, site *lab.Site, vip netip.Addr, nodes ...*lab.Node) till {
	t.Helper()
	return till{vip: vip}.open(t, site, nodes...)
}

func (c till) open(t *testing.T, site *lab.Site, nodes ...*lab.Node) till {
	t.Helper()
	router, err := site.RouterPID()
	must(t, err)
	c.dial = dialFrom(router)
	apply(t, nodes[0], fmt.Sprintf(tillApp, "menu", menuPort, menuEchoPort), fmt.Sprintf(tillApp, "orders", ordersPort, ordersEchoPort),
		fmt.Sprintf(tillExtras, ordersLocalPort))
	c.await(t, 90*time.Second, nodes...)

	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for _, n := range site.Nodes() {
		wg.Go(func() { c.watch(t, n.Address()) })
	}
	return c
}

// dialFrom dials in the network namespace of a process.
func dialFrom(pid int) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		own, err := netns.Get()
		if err != nil {
			return nil, err
		}
		defer own.Close()
		other, err := netns.GetFromPid(pid)
		if err != nil {
			return nil, err
		}
		defer other.Close()
		if err := netns.Set(other); err != nil {
			return nil, err
		}
		defer func() {
			if err := netns.Set(own); err != nil {
				panic(err) // other goroutines would run in the wrong network
			}
		}()
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}

// beside returns a till that is cut off together with n.
func (c till) beside(n *lab.Node) till {
	c.dial, c.onNode = n.Dial, true
	return c
}

func (c till) watch(t *testing.T, at netip.Addr) {
	for t.Context().Err() == nil {
		for app, port := range map[string]uint16{"menu": menuPort, "orders": ordersPort} {
			for _, port := range []uint16{port, ingressPort} {
				if _, err := c.page(t.Context(), netip.AddrPortFrom(at, port), app); errors.Is(err, errWrongApp) {
					t.Error(err)
					return
				}
			}
		}
		select {
		case <-t.Context().Done():
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// expect checks the mark after a fault that has just happened: nodes are the ones that still serve.
func (c till) expect(t *testing.T, nodes ...*lab.Node) {
	t.Helper()
	c.await(t, tillMark, nodes...)
}

// await waits until every request is answered by a pod of the right app on one of the nodes.
func (c till) await(t *testing.T, d time.Duration, nodes ...*lab.Node) {
	t.Helper()
	c.awaitReady(t, d, nodes, nodes)
}

// awaitReady is await for a site in which only the nodes in orders have a ready pod of that app.
func (c till) awaitReady(t *testing.T, d time.Duration, nodes, orders []*lab.Node) {
	t.Helper()
	began := time.Now()
	var clean time.Time
	const roundTakes = 3 * time.Second
	eventually(t, d+roundTakes, "the till being served", func(ctx context.Context) error {
		clean = time.Now()
		err := c.round(ctx, nodes, orders)
		if errors.Is(err, errWrongApp) {
			t.Fatal(err)
		}
		return err
	})
	t.Logf("the till is served by %v after %s", hostnames(nodes), clean.Sub(began).Round(100*time.Millisecond))
}

// round makes every kind of request once or more, at every node and at the virtual IP.
func (c till) round(ctx context.Context, nodes, orders []*lab.Node) error {
	var entries []netip.Addr
	if c.vip.IsValid() {
		entries = append(entries, c.vip)
	}
	for _, n := range nodes {
		at, err := currentAddress(ctx, n)
		if err != nil {
			return err
		}
		entries = append(entries, at)
		if slices.Contains(hostnames(orders), n.Hostname()) {
			if err := c.pages(ctx, netip.AddrPortFrom(at, ordersLocalPort), "orders", []*lab.Node{n}); err != nil {
				return err
			}
		}
	}
	for _, at := range entries {
		if err := c.pages(ctx, netip.AddrPortFrom(at, menuPort), "menu", nodes); err != nil {
			return err
		}
		if err := c.pages(ctx, netip.AddrPortFrom(at, ordersPort), "orders", orders); err != nil {
			return err
		}
		if !c.noIngress {
			ingress := netip.AddrPortFrom(at, ingressPort)
			if err := errors.Join(c.pages(ctx, ingress, "menu", nodes), c.pages(ctx, ingress, "orders", orders)); err != nil {
				return err
			}
		}
		if err := c.fromPod(ctx, at, len(orders)); err != nil {
			return err
		}
	}
	return c.policy(ctx, entries[0])
}

// pages wants answers from the app's pods on all of the nodes and on no other. If one of four endpoints is dead, 20
// requests miss it in 3 of 1,000 rounds.
func (c till) pages(ctx context.Context, at netip.AddrPort, app string, nodes []*lab.Node) error {
	want, seen := hostnames(nodes), map[string]bool{}
	for i := 0; i < 20 || (len(seen) < len(want) && i < 100); i++ {
		node, err := c.page(ctx, at, app)
		if err != nil {
			return err
		}
		seen[node] = true
	}
	if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, want) {
		return fmt.Errorf("%s at %s is answered on %v, want %v", app, at, got, want)
	}
	return nil
}

var errWrongApp = errors.New("answered by another app's pod")

// page returns the node of the pod that answered.
func (c till) page(ctx context.Context, at netip.AddrPort, app string) (node string, err error) {
	text, err := c.get(ctx, at, app, "/")
	if err != nil {
		return "", err
	}
	if !strings.HasPrefix(text, "hello from "+app+"-") {
		return "", fmt.Errorf("%s at %s: %w: %q", app, at, errWrongApp, text)
	}
	return text[strings.LastIndexByte(text, ' ')+1:], nil
}

// fromPod has pods resolve the headless Service and connect to the Service kubernetes.
func (c till) fromPod(ctx context.Context, at netip.Addr, wantPods int) error {
	menu := netip.AddrPortFrom(at, menuPort)
	for range 6 {
		text, err := c.get(ctx, menu, "menu", "/resolve?name=orders-pods.default.svc.cluster.local.")
		if err != nil {
			return err
		}
		if addresses := strings.Fields(text); len(addresses) != wantPods {
			return fmt.Errorf("a pod resolves orders-pods to %v, want %d addresses", addresses, wantPods)
		}
		if c.noAPI {
			continue
		}
		if _, err := c.get(ctx, menu, "menu", "/connect?to=kubernetes.default.svc.cluster.local.:443"); err != nil {
			return err
		}
	}
	return nil
}

// policy wants the echo port open on menu and closed on orders.
func (c till) policy(ctx context.Context, at netip.Addr) error {
	connect := func(port uint16, d time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		conn, err := c.dial(ctx, "tcp", netip.AddrPortFrom(at, port).String())
		if err == nil {
			_ = conn.Close()
		}
		return err
	}
	for range 4 {
		if err := connect(menuEchoPort, patient(time.Second)); err != nil {
			return fmt.Errorf("the echo port of menu: %w", err)
		}
		if !c.onNode && connect(ordersEchoPort, 100*time.Millisecond) == nil {
			return errors.New("the echo port of orders is open despite its NetworkPolicy")
		}
	}
	return nil
}

// get makes a new connection, so that each request is balanced anew.
func (c till) get(ctx context.Context, at netip.AddrPort, app, path string) (string, error) {
	connect := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 900*time.Millisecond) // the kernel answers, however busy the machine is
		defer cancel()
		return c.dial(ctx, network, address)
	}
	timeout := min(patient(time.Second), 4*time.Second) // a pod's resolver would hide a lost query after 5 s
	client := &http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: connect, DisableKeepAlives: true}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at.String()+path, nil)
	if err != nil {
		return "", err
	}
	request.Host = app + ".shop.test"
	body, err := checktest.Body(client.Do(request))
	return strings.TrimSpace(body), err
}

// setOrdersReady changes what the readiness probe of the orders pod on n finds, until that pod restarts.
func setOrdersReady(t *testing.T, n *lab.Node, addresses map[string]string, ready bool) {
	t.Helper()
	pod := netip.AddrPortFrom(netip.MustParseAddr(addresses["orders "+n.Hostname()]), 8080)
	_, err := till{dial: n.Dial}.get(t.Context(), pod, "orders", map[bool]string{true: "/well", false: "/sick"}[ready])
	must(t, err)
}

// podAddresses returns the stored addresses of the till's pods, by "app node".
func podAddresses(t *testing.T, n *lab.Node) map[string]string {
	t.Helper()
	addresses := map[string]string{}
	for line := range strings.Lines(on(t, n, "atoll", "kubectl", "get", "pods", "-l", "app in (menu,orders)", "-o",
		`jsonpath={range .items[*]}{.metadata.labels.app} {.spec.nodeName}={.status.podIP}{"\n"}{end}`)) {
		pod, address, _ := strings.Cut(strings.TrimSpace(line), "=")
		addresses[pod] = address
	}
	return addresses
}

// wantAddresses waits until the till's pods on n answer at the given addresses themselves. It does not ask the API,
// which may be stale.
func wantAddresses(t *testing.T, d time.Duration, n *lab.Node, addresses map[string]string) {
	t.Helper()
	for _, app := range []string{"menu", "orders"} {
		at := netip.AddrPortFrom(netip.MustParseAddr(addresses[app+" "+n.Hostname()]), 8080)
		eventually(t, d, app+" answering at "+at.String(), func(ctx context.Context) error {
			_, err := till{dial: n.Dial}.page(ctx, at, app)
			if errors.Is(err, errWrongApp) {
				t.Fatal(err)
			}
			return err
		})
	}
}

// currentAddress differs from Node.Address after a test has changed the node's address.
func currentAddress(ctx context.Context, n *lab.Node) (netip.Addr, error) {
	out, err := n.Exec(ctx, "ip", "-4", "-o", "addr", "show", "dev", "eth0")
	for _, field := range strings.Fields(out) {
		if prefix, err := netip.ParsePrefix(field); err == nil && !prefix.IsSingleIP() {
			return prefix.Addr(), nil
		}
	}
	return netip.Addr{}, errors.Join(err, fmt.Errorf("%s has no address: %s", n.Name(), out))
}

func hostnames(nodes []*lab.Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Hostname())
	}
	slices.Sort(names)
	return names
}
