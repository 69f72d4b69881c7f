package site_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// echoService publishes an app's echo port on the LAN, and its HTTP port for an Ingress.
const echoService = `
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec:
  type: LoadBalancer
  selector: {app: %[1]s}
  ports: [{name: echo, port: %[2]d, targetPort: 8081}, {name: http, port: 1%[2]d, targetPort: 8080}]
`

// keptSite has the app web on a server, and the app till on the only agent.
type keptSite struct {
	*shop
	servers        []*lab.Node
	agent          *lab.Node
	tillPID        int
	fromPod, onLAN dialFunc
	service        string // web's echo port at its cluster IP
}

func TestNoConnectionOutlivesItsPod(t *testing.T) {
	tier.Full(t, 2*time.Minute)
	l := lab.New(t, lab.Options{
		Nodes: 4, Servers: 3, Images: archives(t), RestartAfter: time.Second, Binary: os.Getenv(envBinary), ServerArgs: []string{"--vip", "auto"},
	})
	nodes := l.Site(1).Nodes()
	s := &keptSite{shop: &shop{lab: l, site: l.Site(1)}, servers: nodes[:3], agent: nodes[3]}
	s.start(t, nodes...)
	s.awaitReady(t, 120*time.Second, nodes...)
	placed := func(text, rule string) string {
		return strings.Replace(text, "      containers:", "      "+rule+"\n      containers:", 1)
	}
	apply(t, nodes[0], fmt.Sprintf(echoService, "web", 7001), fmt.Sprintf(echoService, "till", 7002), ingressFor("web", "web.shop.test"),
		placed(statefulSet("web", 1), `nodeSelector: {node-role.kubernetes.io/control-plane: "true"}`),
		placed(deployment("till", 1), "nodeName: "+s.agent.Hostname()))
	awaitPods(t, 90*time.Second, nodes[0], "web", 1, s.servers...)
	awaitPods(t, 90*time.Second, nodes[0], "till", 1, s.agent)
	router, err := s.site.RouterPID()
	must(t, err)
	s.tillPID, err = s.agent.FindProcess("hello")
	must(t, err)
	s.fromPod, s.onLAN = dialFrom(s.tillPID), dialFrom(router)
	s.service = s.field(t, "service/web", ".spec.clusterIP") + ":7001"

	vip := s.vip(t, s.servers...)
	screen := keep(t, s.onLAN, vip.String()+":7002")
	holder := s.leader(t, nodes[0])
	if t.Run("a pod that moves refuses no connection", func(t *testing.T) { s.moveTo(t, holder) }) {
		t.Run("a silent death ends all connections of its pods and of the virtual IP", func(t *testing.T) { s.die(t, holder, screen) })
	}
}

func (s *keptSite) field(t *testing.T, object, path string) string {
	t.Helper()
	return on(t, s.servers[0], "atoll", "kubectl", "get", object, "-o", "jsonpath={"+path+"}")
}

// keep returns a connection to an echo port that has worked, and that sends nothing by itself.
func keep(t *testing.T, dial dialFunc, address string) (conn net.Conn) {
	t.Helper()
	eventually(t, 60*time.Second, "an echo from "+address, func(ctx context.Context) (err error) {
		if conn, err = dial(ctx, "tcp", address); err != nil {
			return err
		}
		t.Cleanup(func() { _ = conn.Close() })
		if _, err := conn.Write([]byte("?")); err != nil {
			return err
		}
		_, err = conn.Read(make([]byte, 1))
		return errors.Join(err, conn.(*net.TCPConn).SetKeepAlive(false))
	})
	return conn
}

func (s *keptSite) moveTo(t *testing.T, server *lab.Node) {
	targets := map[string]dialFunc{s.service: s.fromPod, s.agent.Address().String() + ":7001": s.onLAN}
	cordon := func(verb string) {
		for _, other := range without(s.servers, server) {
			on(t, server, "atoll", "kubectl", verb, other.Hostname())
		}
	}
	cordon("cordon")
	for address, dial := range targets {
		keep(t, dial, address)
	}
	moving, done := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer done()
	for address, dial := range targets {
		wg.Go(func() {
			var longest time.Duration
			for range loop.Every(moving, 20*time.Millisecond) {
				began := time.Now()
				conn, err := dial(within(t, 30*time.Second, "a connection"), "tcp", address)
				if err != nil {
					t.Errorf("after %s: %v", time.Since(began), err)
					return
				}
				longest = max(longest, time.Since(began))
				_ = conn.Close()
			}
			t.Logf("the longest wait for %s was %s", address, longest.Round(time.Millisecond))
		})
	}
	on(t, server, "atoll", "kubectl", "delete", "pod", "web-0")
	awaitPods(t, 60*time.Second, server, "web", 1, server)
	cordon("uncordon")
}

func (s *keptSite) die(t *testing.T, victim *lab.Node, screen net.Conn) {
	survivor := without(s.servers, victim)[0]
	direct := s.field(t, "pod/web-0", ".status.podIP") + ":8081"
	hostOf := func(n *lab.Node) dialFunc {
		pids, err := n.Processes()
		must(t, err)
		return dialFrom(pids[0])
	}
	waiting := map[string]net.Conn{
		"a pod, through the Service":             keep(t, s.fromPod, s.service),
		"a pod, directly":                        keep(t, s.fromPod, direct),
		"a server, through the Service":          keep(t, hostOf(survivor), s.service),
		"the LAN, through a node's address":      keep(t, s.onLAN, survivor.Address().String()+":7001"),
		"the LAN, through the VIP to a live pod": screen,
	}
	request := s.endlessRequest(t)
	webPID, err := victim.FindProcess("hello")
	must(t, err)
	own := keep(t, dialFrom(webPID), s.field(t, "service/till", ".spec.clusterIP")+":7002")
	tillHasIt := func() bool {
		sockets, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp6", s.tillPID))
		must(t, err)
		return strings.Contains(string(sockets), fmt.Sprintf(":%04X 01 ", own.LocalAddr().(*net.TCPAddr).Port))
	}
	if !tillHasIt() {
		t.Fatal("the till does not list the connection from web")
	}

	must(t, victim.Kill(within(t, 30*time.Second, "the power cut")))
	died := time.Now()
	// The proxy's and the pods' own keep-alives need over two minutes.
	context.AfterFunc(within(t, 45*time.Second, "the resets"), func() {
		for _, conn := range waiting {
			_ = conn.Close()
		}
		_ = request.Close()
	})
	var wg sync.WaitGroup
	defer wg.Wait()
	for name, conn := range waiting {
		wg.Go(func() {
			if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("%s: got %v, want a reset", name, err)
			}
			t.Logf("%s: ended after %s", name, time.Since(died).Round(time.Millisecond))
		})
	}
	status := make([]byte, len("HTTP/1.1 5"))
	if _, err := io.ReadFull(request, status); string(status) != "HTTP/1.1 5" {
		t.Errorf("the request through the ingress got %q, %v", status, err)
	}
	conn, err := s.fromPod(within(t, 30*time.Second, "a connection"), "tcp", s.service)
	must(t, err)
	t.Logf("a pod that reconnects is served after %s", time.Since(died).Round(time.Millisecond))
	must(t, conn.Close())
	eventually(t, 30*time.Second, "the end of the dead pod's own connection", func(context.Context) error {
		if tillHasIt() {
			return errors.New("it is established")
		}
		return nil
	})
}

// endlessRequest returns a connection to the agent's ingress proxy whose request web is working on.
func (s *keptSite) endlessRequest(t *testing.T) (conn net.Conn) {
	eventually(t, 60*time.Second, "a request that reaches web", func(ctx context.Context) (err error) {
		if conn, err = s.onLAN(ctx, "tcp", s.agent.Address().String()+":80"); err != nil {
			return err
		}
		t.Cleanup(func() { _ = conn.Close() })
		path := fmt.Sprintf("/work?for=1h&from=%s", conn.LocalAddr())
		if _, err := fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: web.shop.test\r\nContent-Length: 1\r\n\r\n!", path); err != nil {
			return err
		}
		if log := try(t, s.servers[0], "atoll", "kubectl", "logs", "--tail=100", "web-0"); !slices.Contains(strings.Fields(log), path) {
			return errors.New("its log does not have it")
		}
		return nil
	})
	return conn
}
