package podconn_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/network/podconn"
)

const (
	nodeIP, farNodeIP, screenIP    = "192.168.1.11", "192.168.1.12", "192.168.1.50"
	tillIP, successorIP            = "10.42.1.5", "10.42.1.6"
	dbIP, daemonIP                 = "10.42.2.5", "10.42.2.6"
	clusterIP, balancer, nodePort  = "10.43.0.7:5432", nodeIP + ":5432", nodeIP + ":30432"
	dbPort, hostPort, hangDeadline = ":5432", ":9000", 30 * time.Second
)

// shop is node n1 with its Keeper, two pods and a screen on its LAN, and node n2 with a database and a daemon.
type shop struct {
	t                                              *testing.T
	api                                            *fake.Clientset
	node, far, till, successor, db, daemon, screen *netnstest.Namespace
}

func newShop(t *testing.T) *shop {
	t.Parallel()
	ip := netip.MustParseAddr
	s := &shop{t: t, node: netnstest.New(t, "n1")}
	gateway := []netip.Addr{ip("10.42.1.1")}
	s.till, s.successor = s.node.Attach("till", gateway, ip(tillIP)), s.node.Attach("successor", gateway, ip(successorIP))
	s.screen = s.node.Attach("screen", []netip.Addr{ip(nodeIP)}, ip(screenIP))
	s.far = s.node.Attach("n2", []netip.Addr{ip(nodeIP)}, ip(farNodeIP))
	gateway = []netip.Addr{ip("10.42.2.1")}
	s.db, s.daemon = s.far.Attach("db", gateway, ip(dbIP)), s.far.Attach("daemon", gateway, ip(daemonIP))
	for _, prefix := range []string{"10.42.2.0/24", "10.43.0.0/16"} {
		s.node.Route(netip.MustParsePrefix(prefix), ip(farNodeIP))
	}
	s.node.Sysctl("net/ipv4/ip_forward", "1")
	s.node.Sysctl("net/ipv4/conf/all/rp_filter", "2") // as Debian and Ubuntu set it
	s.far.Sysctl("net/ipv4/ip_forward", "1")
	s.route(dbIP)
	for _, n := range []*netnstest.Namespace{s.db, s.daemon, s.successor} {
		s.serve(n, dbPort)
	}
	s.serve(s.far, hostPort)

	onHost := pod("on-host", "n2", farNodeIP)
	onHost.Spec.HostNetwork, onHost.Status.HostIP = true, farNodeIP
	onHost.Spec.Containers = []corev1.Container{{Ports: []corev1.ContainerPort{{Protocol: corev1.ProtocolTCP, HostPort: 9000}}}}
	s.api = fake.NewClientset(
		node("n1", "10.42.1.0/24", corev1.ConditionTrue), node("n2", "10.42.2.0/24", corev1.ConditionTrue),
		pod("till", "n1", tillIP), pod("db", "n2", dbIP), pod("daemon", "n2", daemonIP), onHost,
		&appsv1.StatefulSet{ObjectMeta: meta("db")},
		&corev1.Service{
			ObjectMeta: meta("db"),
			Spec: corev1.ServiceSpec{
				ClusterIP: "10.43.0.7", Selector: map[string]string{"app": "db"},
				Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 5432, NodePort: 30432}},
			},
			Status: corev1.ServiceStatus{LoadBalancer: corev1.LoadBalancerStatus{Ingress: []corev1.LoadBalancerIngress{{IP: nodeIP}}}},
		})
	return s
}

func meta(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name)}
}

func node(name, podRange string, ready corev1.ConditionStatus) *corev1.Node {
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.NodeSpec{PodCIDR: podRange},
		Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}},
	}
}

// pod returns a ready pod of the StatefulSet that its name has before any dot.
func pod(name, node, addr string) *corev1.Pod {
	app, _, _ := strings.Cut(name, ".")
	p := &corev1.Pod{ObjectMeta: meta(name), Spec: corev1.PodSpec{NodeName: node}, Status: corev1.PodStatus{
		Phase: corev1.PodRunning, PodIP: addr, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
	}}
	p.Labels = map[string]string{"app": app}
	p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: app, Controller: new(true)}}
	return p
}

// route writes the Service's rules with kube-proxy's hooks and priorities. Without an endpoint they reject.
func (s *shop) route(endpoint string) {
	translate := ""
	if endpoint != "" {
		translate = fmt.Sprintf(`ip daddr 10.43.0.7 tcp dport 5432 dnat to %[1]s:5432
			fib daddr type local tcp dport { 5432, 30432 } meta mark set 1 dnat to %[1]s:5432`, endpoint)
	}
	s.node.NFT(`add table ip kube-proxy
		flush table ip kube-proxy
		table ip kube-proxy {
			chain services {
				` + translate + `
			}
			chain check {
				ip daddr 10.43.0.7 reject
				fib daddr type local tcp dport { 5432, 30432 } reject
			}
			chain nat-prerouting { type nat hook prerouting priority -100; jump services; }
			chain nat-output { type nat hook output priority -100; jump services; }
			chain nat-postrouting { type nat hook postrouting priority 100; meta mark 1 masquerade fully-random; }
			chain filter-input { type filter hook input priority 0; ct state new jump check; }
			chain filter-forward { type filter hook forward priority 0; ct state new jump check; }
			chain filter-output { type filter hook output priority 0; ct state new jump check; }
		}`)
}

// start runs a Keeper on n1, and returns once that has seen the site.
func (s *shop) start() {
	factory := informers.NewSharedInformerFactory(s.api, 0)
	keeper := podconn.New(podconn.Config{Factory: factory, PodRange: netip.MustParsePrefix("10.42.0.0/16")}, slog.New(slog.NewTextHandler(s.t.Output(), nil)))
	ctx := s.t.Context()
	factory.Start(ctx.Done())
	var wg sync.WaitGroup
	s.t.Cleanup(wg.Wait)
	wg.Go(func() {
		if err := s.node.Do(func() error { return keeper.Run(ctx, func() {}) }); err != nil {
			s.t.Error(err)
		}
	})
	s.settle()
}

// settle waits until the Keeper has acted on all changes of pods, by giving up another one until that shows.
func (s *shop) settle() {
	addr := fmt.Sprintf("10.42.9.%d", len(s.api.Actions()))
	checktest.Eventually(s.t, "the Keeper reacts", func() bool {
		marker := terminating(pod("marker."+addr, "no-node", addr))
		_, _ = s.api.CoreV1().Pods("shop").Create(s.t.Context(), marker, metav1.CreateOptions{})
		return s.has(addr)
	})
}

func (s *shop) has(text string) bool { return strings.Contains(s.node.NFT("list ruleset"), text) }

func terminating(p *corev1.Pod) *corev1.Pod {
	p.DeletionTimestamp, p.DeletionGracePeriodSeconds = new(metav1.Now()), new(int64(30))
	return p
}

func (s *shop) create(p *corev1.Pod) {
	checktest.Must(s.api.CoreV1().Pods("shop").Create(s.t.Context(), p, metav1.CreateOptions{}))
}

func (s *shop) update(p *corev1.Pod) {
	checktest.Must(s.api.CoreV1().Pods("shop").Update(s.t.Context(), p, metav1.UpdateOptions{}))
}

func (s *shop) delete(name string) {
	checktest.NoError(s.t, s.api.CoreV1().Pods("shop").Delete(s.t.Context(), name, metav1.DeleteOptions{}))
}

func (s *shop) markSilent() {
	checktest.Must(s.api.CoreV1().Nodes().Update(s.t.Context(), node("n2", "10.42.2.0/24", corev1.ConditionUnknown), metav1.UpdateOptions{}))
}

// cut silences n2 until the returned function is called.
func (s *shop) cut() (heal func()) {
	s.far.NFT(`table ip cut {
		chain in { type filter hook prerouting priority -400; policy drop; }
		chain out { type filter hook postrouting priority 400; policy drop; }
	}`)
	return func() { s.far.NFT("delete table ip cut") }
}

// serve answers each line with the namespace's name, and reports how the first connections have ended.
func (s *shop) serve(n *netnstest.Namespace, address string) <-chan error {
	var listener net.Listener
	checktest.NoError(s.t, n.Do(func() (err error) {
		listener, err = (&net.ListenConfig{KeepAlive: -1}).Listen(s.t.Context(), "tcp4", address)
		return err
	}))
	context.AfterFunc(s.t.Context(), func() { _ = listener.Close() })
	ended := make(chan error, 100)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(s.t.Context(), func() { _ = conn.Close() })
			go func() {
				lines := bufio.NewScanner(conn)
				for lines.Scan() {
					_, _ = fmt.Fprint(conn, n.Name)
				}
				ended <- lines.Err()
			}()
		}
	}()
	return ended
}

// dial connects without keep-alives, which would find a dead peer by themselves.
func dial(from *netnstest.Namespace, to string, localPort int) (conn net.Conn, err error) {
	dialer := net.Dialer{Timeout: hangDeadline, KeepAlive: -1, LocalAddr: &net.TCPAddr{Port: localPort}}
	err = from.Do(func() error {
		conn, err = dialer.Dial("tcp4", to)
		return err
	})
	return conn, err
}

func (s *shop) connect(from *netnstest.Namespace, to string) net.Conn {
	s.t.Helper()
	conn, err := dial(from, to, 0)
	checktest.NoError(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	_, err = ask(conn)
	checktest.NoError(s.t, err)
	return conn
}

func ask(conn net.Conn) (string, error) {
	if _, err := fmt.Fprintln(conn); err != nil {
		return "", err
	}
	return read(conn)
}

func read(conn net.Conn) (string, error) {
	_ = conn.SetReadDeadline(time.Now().Add(hangDeadline))
	answer := make([]byte, 64)
	n, err := conn.Read(answer)
	return string(answer[:n]), err
}

func (s *shop) wantReset(name string, conn net.Conn) {
	s.t.Helper()
	if _, err := read(conn); !errors.Is(err, syscall.ECONNRESET) {
		s.t.Errorf("%s: got %v, want a reset", name, err)
	}
}

func (s *shop) wantAnswer(conn net.Conn, want string) {
	s.t.Helper()
	if got, err := ask(conn); got != want {
		s.t.Errorf("%s to %s: got %q, %v, want %q", conn.LocalAddr(), conn.RemoteAddr(), got, err, want)
	}
}

type path struct {
	from *netnstest.Namespace
	to   string
}

func (s *shop) servicePaths() []path {
	return []path{{s.till, clusterIP}, {s.node, clusterIP}, {s.node, nodePort}, {s.screen, balancer}, {s.screen, nodePort}}
}

func TestConnectionsEndWithTheirPod(t *testing.T) {
	for name, giveUp := range map[string]func(*shop){
		"deleted":                      func(s *shop) { s.start(); s.delete("db") },
		"terminating on a silent node": func(s *shop) { s.start(); s.markSilent(); s.update(terminating(pod("db", "n2", dbIP))) },
		"deleted while atoll was down": func(s *shop) { s.markSilent(); s.delete("db"); s.start() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			waiting, sending := map[string]net.Conn{}, map[string]net.Conn{}
			for _, p := range append(s.servicePaths(), path{s.till, dbIP + dbPort}, path{s.node, dbIP + dbPort}) {
				name := p.from.Name + " to " + p.to
				waiting[name], sending[name] = s.connect(p.from, p.to), s.connect(p.from, p.to)
			}
			serverEnded := s.serve(s.till, ":80")
			s.connect(s.db, tillIP+":80")
			kept := []net.Conn{s.connect(s.till, daemonIP+dbPort), s.connect(s.daemon, tillIP+":80"), s.connect(s.till, farNodeIP+hostPort)}
			heal := s.cut()
			for _, conn := range sending {
				checktest.Must(fmt.Fprintln(conn))
			}

			giveUp(s)
			began := time.Now()
			for name := range waiting {
				s.wantReset("waiting "+name, waiting[name])
				s.wantReset("sending "+name, sending[name])
			}
			t.Logf("all clients were reset after %s", time.Since(began).Round(time.Millisecond))
			select {
			case err := <-serverEnded:
				if !errors.Is(err, syscall.ECONNRESET) {
					t.Errorf("the dead pod's own connection ended with %v", err)
				}
			case <-time.After(hangDeadline):
				t.Error("the dead pod's own connection stays open")
			}
			heal()
			for i, want := range []string{"daemon", "till", "n2"} {
				s.wantAnswer(kept[i], want)
			}
		})
	}
}

func TestPodOnTheHostNetwork(t *testing.T) {
	s := newShop(t)
	s.start()
	s.serve(s.far, ":22")
	toPod, toNode := s.connect(s.till, farNodeIP+hostPort), s.connect(s.till, farNodeIP+":22")
	heal := s.cut()
	s.delete("on-host")
	s.wantReset("to the pod's port", toPod)
	heal()
	s.wantAnswer(toNode, "n2")
}

func TestLostProvocationIsRepeated(t *testing.T) {
	s := newShop(t)
	s.start()
	conn := s.connect(s.screen, balancer)
	s.screen.NFT(`table ip loss { chain in { type filter hook input priority 0; ip protocol tcp numgen inc mod 100 < 2 drop; }; }`)
	s.cut()
	s.delete("db")
	s.wantReset("after two losses", conn)
}

func TestGracefulTerminationIsNotCut(t *testing.T) {
	s := newShop(t)
	s.start()
	conns := []net.Conn{s.connect(s.till, clusterIP), s.connect(s.screen, balancer), s.connect(s.till, dbIP+dbPort)}
	s.update(terminating(pod("db", "n2", dbIP)))
	s.delete("daemon") // causes sweeps
	s.settle()
	for _, conn := range append(conns, s.connect(s.till, dbIP+dbPort)) {
		s.wantAnswer(conn, "db")
	}
}

func TestAddressAndPortsAreUsedAgain(t *testing.T) {
	s := newShop(t)
	s.start()
	conn := checktest.Must(dial(s.screen, balancer, 4000))
	s.wantAnswer(conn, "db")
	heal := s.cut()
	s.delete("db")
	s.wantReset("the screen", conn)
	checktest.NoError(t, conn.Close())
	if _, err := dial(s.till, dbIP+dbPort, 0); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a new connection to the pod's address got %v, want a refusal", err)
	}

	heal()
	s.create(pod("db.2", "n2", dbIP))
	s.settle()
	s.wantAnswer(s.connect(s.till, dbIP+dbPort), "db")
	conn = checktest.Must(dial(s.screen, balancer, 4000))
	s.wantAnswer(conn, "db")
	checktest.NoError(t, conn.Close())
}

// dialLater starts a connection, and returns once its SYN has left. The channel gets the server's name or an error.
func (s *shop) dialLater(p path) <-chan string {
	opened := func() (n int) {
		checktest.NoError(s.t, p.from.Do(func() error {
			stats, err := os.ReadFile("/proc/thread-self/net/snmp")
			if err != nil {
				return err
			}
			_, err = fmt.Sscan(strings.Fields(strings.Split(string(stats), "Tcp:")[2])[4], &n) // ActiveOpens
			return err
		}))
		return n
	}
	before, result := opened(), make(chan string, 1)
	go func() {
		conn, err := dial(p.from, p.to, 0)
		answer := ""
		if err == nil {
			answer, err = ask(conn)
			_ = conn.Close()
		}
		if err != nil {
			answer = err.Error()
		}
		result <- answer
	}()
	checktest.Eventually(s.t, "the client sends a SYN", func() bool { return opened() > before })
	return result
}

func (s *shop) dialAll() (results []<-chan string) {
	for _, p := range s.servicePaths() {
		results = append(results, s.dialLater(p))
	}
	return results
}

func (s *shop) replaceAndExpect(results []<-chan string) {
	s.t.Helper()
	s.create(pod("db.2", "n1", successorIP))
	s.route(successorIP)
	for i, result := range results {
		if got := <-result; got != "successor" {
			s.t.Errorf("client %d: %s", i, got)
		}
	}
}

func TestNewConnectionsWaitForTheSuccessorOfADeadPod(t *testing.T) {
	s := newShop(t)
	s.start()
	s.cut()
	bound := s.dialAll() // conntrack has translated these to the dead pod
	s.delete("db")
	s.settle()
	early := s.dialAll() // kube-proxy still has the endpoint
	s.route("")
	s.replaceAndExpect(append(append(bound, early...), s.dialAll()...))
}

func TestNewConnectionsWaitWhileAPodShutsDown(t *testing.T) {
	s := newShop(t)
	s.start()
	s.update(terminating(pod("db", "n2", dbIP)))
	s.settle()
	s.replaceAndExpect(s.dialAll())
}

func TestPodWithPreStopHookServesUntilItRefuses(t *testing.T) {
	for _, refusal := range []string{"reject with tcp reset", "reject with icmp type host-unreachable"} {
		t.Run(refusal, func(t *testing.T) {
			s := newShop(t)
			db := pod("db", "n2", dbIP)
			db.Spec.Containers = []corev1.Container{{Lifecycle: &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{}}}}
			s.update(db)
			s.start()
			s.update(terminating(db))
			s.settle()
			s.wantAnswer(s.connect(s.till, clusterIP), "db")
			s.db.NFT(`table ip closed { chain in { type filter hook input priority 0; tcp dport 5432 ` + refusal + `; }; }`)
			s.replaceAndExpect(s.dialAll())
		})
	}
}

func TestDelayedPodNeedNotRepeatItsSYN(t *testing.T) {
	s := newShop(t)
	s.start()
	s.till.NFT(`table ip once { chain out { type filter hook output priority 0; tcp flags == syn numgen inc mod 1000 > 0 drop; }; }`)
	s.delete("db")
	s.settle()
	s.route("")
	s.replaceAndExpect([]<-chan string{s.dialLater(path{s.till, clusterIP})})
}

func TestRepeatedSYNObeysFilters(t *testing.T) {
	s := newShop(t)
	s.start()
	s.node.NFT(`table ip guard { chain forward { type filter hook forward priority 0; ip saddr ` + tillIP + ` ip daddr ` + successorIP + ` reject with tcp reset; }; }`)
	s.delete("db")
	s.settle()
	s.route("")
	result := s.dialLater(path{s.till, clusterIP})
	s.create(pod("db.2", "n1", successorIP))
	s.route(successorIP)
	if got := <-result; !strings.Contains(got, "refused") {
		t.Errorf("got %q, want a refusal", got)
	}
}

func TestDelayEndsAndLeavesNoTable(t *testing.T) {
	s := newShop(t)
	s.start()
	s.delete("db")
	s.settle()
	s.route("")
	if got := <-s.dialLater(path{s.till, clusterIP}); !strings.Contains(got, "refused") {
		t.Errorf("got %q, want a refusal", got)
	}
	checktest.Eventually(t, "the table is removed", func() bool { return !s.has(podconn.TableName) })
}
