package site_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// hostPod runs a script with the programs in its node's /opt.
const hostPod = `apiVersion: v1
kind: Pod
metadata: {name: %[1]s, namespace: kube-system, labels: {app: %[1]s}}
spec: {nodeName: %[2]s, hostNetwork: %[3]t, terminationGracePeriodSeconds: 1, volumes: [{name: opt, hostPath: {path: /opt}}],
  containers: [{name: main, image: "registry.atoll.test/tool:1", command: [/opt/sh, -c, %[4]q], ports: [%[5]s],
    securityContext: {runAsUser: 0}, volumeMounts: [{name: opt, mountPath: /opt}]}]}
`

// besideHost is a shop of a server and an agent, whose hosts have Debian's dnsmasq.
type besideHost struct {
	lab     *lab.Lab
	n1, n2  *lab.Node
	router  int
	till    till
	askers  askers
	dnsmasq string // the command line
}

// installProgram copies a program of this machine to /opt with its libraries, and returns the command that runs it.
func installProgram(t *testing.T, name string, nodes ...*lab.Node) string {
	path, err := exec.LookPath(name)
	must(t, err)
	libraries, err := exec.CommandContext(t.Context(), "ldd", path).Output()
	must(t, err)
	loader := ""
	for _, file := range append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), path) {
		data, err := os.ReadFile(file)
		must(t, err)
		for _, n := range nodes {
			must(t, n.WriteFile("/opt/"+filepath.Base(file), data, 0o755))
		}
		if strings.HasPrefix(filepath.Base(file), "ld-") {
			loader = filepath.Base(file)
		}
	}
	return fmt.Sprintf("/opt/%s --library-path /opt /opt/%s", loader, name)
}

func TestAppsBesideTheHost(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	needtest.Tools(t, "dnsmasq", "curl")
	l := lab.New(t, lab.Options{Binary: os.Getenv(envBinary), Nodes: 2})
	s := besideHost{lab: l, n1: l.Site(1).Node(1), n2: l.Site(1).Node(2)}
	vip := s.n1.Address().As4()
	vip[3] = 200
	must(t, s.n1.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--vip", netip.AddrFrom4(vip).String()) }))
	s.askers = askers{s.n1}
	s.askers.install(t)
	busybox, err := os.ReadFile("/bin/busybox")
	must(t, errors.Join(err, s.n2.WriteFile("/opt/sh", busybox, 0o755),
		s.n1.WriteFile("/opt/busybox", busybox, 0o755), s.n2.WriteFile("/opt/busybox", busybox, 0o755)))
	s.dnsmasq = installProgram(t, "dnsmasq", s.n1, s.n2) + " --conf-file=/dev/null --no-resolv --no-hosts --pid-file= --user=root --group= --log-facility=-"
	must(t, s.n1.WriteFile("/etc/resolv.conf", nil, 0o644)) // DHCP is late
	must(t, l.Up(within(t, 3*time.Minute, "the start")))
	s.router, err = l.Site(1).RouterPID()
	must(t, err)
	s.askers.start(t, map[string]string{"early": "", "early-default": "dnsPolicy: Default"})
	s.till = openTill(t, l.Site(1), netip.AddrFrom4(vip), s.n1, s.n2)

	t.Run("names", s.names)
	t.Run("routes", s.routes)
	t.Run("TFTP", s.tftp)
	t.Run("hostPort 53", s.hostPort53)
	t.Run("the node's own ports are refused", s.refusals)
	t.Run("a firewall is blamed only where there is one", s.blame)
	t.Run("a pod binds first", s.bindsFirst)
	t.Run("a dead agent is reported", func(t *testing.T) {
		must(t, s.n2.Kill(t.Context()))
		wantStatus(t, 5*time.Minute, s.n1, "agent n2 is down") // one node of two is no minority, and is marked after three minutes
	})
}

// sell makes every kind of request, lookups from pods included, and allows no failure.
func (s besideHost) sell(t *testing.T, rounds int) {
	t.Helper()
	nodes := []*lab.Node{s.n1, s.n2}
	for range rounds {
		must(t, s.till.round(t.Context(), nodes, nodes))
	}
}

func askServer(ctx context.Context, dial dialFunc, server, name, want string) error {
	conn, err := dial(ctx, "udp", server+":53")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	client := dns.Client{Timeout: patient(2 * time.Second)}
	reply, _, err := client.ExchangeWithConnContext(ctx, new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA), &dns.Conn{Conn: conn})
	if err == nil && (len(reply.Answer) == 0 || !strings.HasSuffix(reply.Answer[0].String(), want)) {
		err = fmt.Errorf("want %s, got %v", want, reply.Answer)
	}
	if err != nil {
		return fmt.Errorf("ask %s for %s: %w", server, name, err)
	}
	return nil
}

func (s besideHost) names(t *testing.T) {
	world, err := s.lab.World()
	must(t, err)
	resolver, err := s.lab.Resolver()
	must(t, err)
	on(t, s.n1, "sh", "-c", fmt.Sprintf("%s --bind-interfaces --listen-address=127.0.0.53 --server=%s --local=/corp.test/ --local=/local/ --local=// "+
		"--host-record=erp.corp.test,192.0.2.20 --host-record=printer.local,192.0.2.21 --host-record=nas,192.0.2.22 >/dev/null 2>&1", s.dnsmasq, resolver))
	hosts := on(t, s.n1, "cat", "/etc/hosts") + "\n192.0.2.30 scale\n192.0.2.31 scale.shop.test\n127.0.1.1 only-here\n"
	must(t, s.n1.WriteFile("/etc/hosts", []byte(hosts), 0o644))
	must(t, s.n1.WriteFile("/etc/resolv.conf", []byte("domain "+lab.SearchDomain+"\nnameserver 127.0.0.53\n"), 0o644))
	ofLAN := map[string]string{
		"dns scale": "192.0.2.30", "dns scale.shop.test": "192.0.2.31", "ptr 192.0.2.30": "scale",
		"dns erp.corp.test": "192.0.2.20", "dns printer.local": "192.0.2.21", "dns nas": "192.0.2.22",
	}
	eventually(t, time.Minute, "the stub answering pods", func(context.Context) error {
		return s.askers.ask(t, "early", map[string]string{"dns erp.corp.test": "192.0.2.20"})
	})
	eventually(t, time.Minute, "the pods' search domain", func(ctx context.Context) error {
		_, err := s.n1.Exec(ctx, "grep", lab.SearchDomain, "/var/lib/atoll/agent/etc/resolv.conf")
		return err
	})
	s.askers.start(t, map[string]string{"late": "", "late-host": "hostNetwork: true"})
	pods := []string{"early", "early-default", "late", "late-host"}
	s.askers.want(t, ofLAN, pods...)
	s.askers.want(t, map[string]string{"dns office": world.String(), "dns " + lab.OutsideName: world.String()}, pods...)
	s.askers.want(t, map[string]string{"dns only-here": noSuchHost}, "early", "late")

	must(t, s.lab.Site(1).CutWAN())
	defer func() { must(t, s.lab.Site(1).HealWAN()) }()
	time.Sleep(6 * time.Second) // for the caches to forget
	s.askers.want(t, ofLAN, "late", "early")
	s.sell(t, 1)
}

func (s besideHost) routes(t *testing.T) {
	fromPod := func(to string) {
		on(t, s.n1, "atoll", "kubectl", "-n", "kube-system", "exec", "early", "--", "tool", "tcp", to)
	}
	must(t, errors.Join(s.n1.AddSecondLAN(), s.n2.AddSecondLAN()))
	pids, err := s.n2.Processes()
	must(t, err)
	listener, err := netnstest.Open(netnstest.Of(pids[0]), net.Listen, "tcp4", s.n2.SecondAddress().String()+":0")
	must(t, err)
	defer func() { _ = listener.Close() }()
	const mtu, headers = 1200, 40
	on(t, s.n1, "ip", "link", "set", "eth1", "mtu", fmt.Sprint(mtu)) // as a VPN has
	fromPod(listener.Addr().String())
	conn, err := listener.Accept()
	must(t, err)
	defer func() { _ = conn.Close() }()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	must(t, err)
	var segment int
	must(t, raw.Control(func(fd uintptr) { segment, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) }))
	if err != nil || segment > mtu-headers {
		t.Errorf("the pod's peer may send segments of %d bytes through an MTU of %d: %v", segment, mtu, err)
	}
}

func (s besideHost) tftp(t *testing.T) {
	content := strings.Repeat("firmware", 4000)
	must(t, s.n2.WriteFile("/opt/boot.img", []byte(content), 0o644))
	apply(t, s.n1, fmt.Sprintf(hostPod, "tftp", "n2", false, s.dnsmasq+" -d --port=0 --enable-tftp --tftp-root=/opt", ""),
		"{apiVersion: v1, kind: Service, metadata: {name: tftp, namespace: kube-system}, spec: {type: LoadBalancer, selector: {app: tftp}, ports: [{port: 69, protocol: UDP}]}}\n")
	fetch := func(at netip.Addr) error {
		out, err := inNetworkOf(t, s.router, "curl", "-sS", "--noproxy", "*", "--max-time", "4", "tftp://"+at.String()+"/boot.img").CombinedOutput()
		if err != nil || string(out) != content {
			return fmt.Errorf("fetch from %s: %.100q: %w", at, out, errors.Join(err, errors.New("not the file")))
		}
		return nil
	}
	for _, at := range []netip.Addr{s.n2.Address(), s.n1.Address(), s.till.vip} { // the last two lead to another node's pod
		eventually(t, 30*time.Second, "the first file", func(context.Context) error { return fetch(at) })
		for range 10 {
			must(t, fetch(at))
		}
	}
	t.Run("a pod is a client", func(t *testing.T) {
		on(t, s.n2, "sh", "-c", fmt.Sprintf("%s --port=0 --enable-tftp --tftp-root=/opt --bind-interfaces --listen-address=%s >/dev/null 2>&1", s.dnsmasq, s.n2.SecondAddress()))
		got := on(t, s.n1, "atoll", "kubectl", "-n", "kube-system", "exec", "early", "--",
			"/opt/busybox", "tftp", "-g", "-l", "-", "-r", "boot.img", s.n2.SecondAddress().String())
		if got != content {
			t.Errorf("got %.100q", got)
		}
	})
	s.sell(t, 1)
}

func (s besideHost) hostPort53(t *testing.T) {
	const filtered, ports = "192.0.2.53", "{containerPort: 53, hostPort: 53, protocol: UDP}, {containerPort: 53, hostPort: 53}"
	for _, n := range []*lab.Node{s.n1, s.n2} {
		apply(t, s.n1, fmt.Sprintf(hostPod, "filter-"+n.Hostname(), n.Hostname(), false, s.dnsmasq+" -d --address=/#/"+filtered, ports))
	}
	check := func(ctx context.Context) (err error) {
		for _, at := range []netip.Addr{s.n1.Address(), s.n2.Address(), s.till.vip} {
			err = errors.Join(err, askServer(ctx, s.till.dial, at.String(), "any.test", filtered))
		}
		for _, n := range []*lab.Node{s.n1, s.n2} {
			for _, server := range []string{"10.43.0.10", "10.42.0.1", "10.42.1.1"} {
				err = errors.Join(err, askServer(ctx, n.Dial, server, "kubernetes.default.svc.cluster.local", "10.43.0.1"))
			}
		}
		// n2 has no resolver of its own, so the app gets that port too.
		return errors.Join(err, askServer(ctx, s.n1.Dial, "127.0.0.53", "erp.corp.test", "192.0.2.20"), askServer(ctx, s.n2.Dial, "127.0.0.1", "any.test", filtered))
	}
	eventually(t, time.Minute, "each DNS server answering its own clients", check)
	for range 20 {
		must(t, check(t.Context()))
	}
	s.sell(t, 3)
	wantStatus(t, 30*time.Second, s.n1, "OK: this node works")

	nft(t, s.n1, "delete", "table", "ip", "atoll-ports")
	eventually(t, time.Minute, "the repair", check)
	on(t, s.n1, "atoll", "kubectl", "-n", "kube-system", "delete", "pod", "filter-n1", "filter-n2")
}

func (s besideHost) refusals(t *testing.T) {
	const service = "{apiVersion: v1, kind: Service, metadata: {name: taker, namespace: kube-system}, spec: {%s}}\n"
	pod := func(hostNetwork bool, ports string) string {
		return fmt.Sprintf(hostPod, "taker", "n1", hostNetwork, "/opt/busybox httpd -f -p 8080", ports)
	}
	refused := func(ctx context.Context, object, port string) error {
		_, err := s.n1.ExecInput(ctx, []byte(object), "atoll", "kubectl", "apply", "--dry-run=server", "-f", "-")
		if exit := new(lab.ExitError); !errors.As(err, &exit) || !strings.Contains(exit.Stderr, "port "+port+" is used by") {
			return errors.Join(fmt.Errorf("no refusal of %s in\n%s", port, object), err)
		}
		return nil
	}
	for object, port := range map[string]string{
		pod(false, "{containerPort: 1, hostPort: 6443}"):                                      "6443/TCP",
		pod(false, "{containerPort: 1, hostPort: 8472, protocol: UDP}"):                       "8472/UDP",
		pod(true, "{containerPort: 10250}"):                                                   "10250/TCP",
		fmt.Sprintf(service, "ports: [{port: 6443}], externalIPs: ["+s.till.vip.String()+"]"): "6443/TCP",
	} {
		must(t, refused(t.Context(), object, port))
	}
	apply(t, s.n1, fmt.Sprintf(service, "type: LoadBalancer, ports: [{port: 8472, protocol: UDP}]"))
	wantField(t, s.n1, "kube-system", "service/taker", "{.status.conditions[0].message}", "port 8472/UDP is used by VXLAN")

	// Port 22 is the app's until the host needs it.
	onPort22 := pod(false, "{containerPort: 8080, hostPort: 22}")
	apply(t, s.n1, onPort22)
	answers := func(status string) func(context.Context) error {
		return func(ctx context.Context) error {
			text, err := s.till.get(ctx, netip.AddrPortFrom(s.n1.Address(), 22), "", "/who")
			if text += fmt.Sprint(err); !strings.Contains(text, status) {
				return errors.New(text)
			}
			return nil
		}
	}
	eventually(t, time.Minute, "the app on port 22", answers("404"))
	on(t, s.n1, "sh", "-c", "echo the host >/tmp/who; httpd -p 22 -h /tmp")
	eventually(t, time.Minute, "the host on port 22", answers("the host"))
	wantStatus(t, 30*time.Second, s.n1, "pod kube-system/taker is not published as it asks: port 22/TCP is used by SSH")
	on(t, s.n1, "atoll", "kubectl", "-n", "kube-system", "delete", "pod/taker", "service/taker")
	must(t, refused(t.Context(), onPort22, "22/TCP"))
	s.sell(t, 1)
}

func (s besideHost) blame(t *testing.T) {
	nft(t, s.n2, fmt.Sprintf("add table ip other; add chain ip other pre { type nat hook prerouting priority -150; }; add rule ip other pre udp dport 53 dnat to %s:9", s.n2.Address()))
	wantStatus(t, time.Minute, s.n2, "the host has no packet filter")
	wantStatus(t, time.Minute, s.n1, "Try: test packets get no answer")
	nft(t, s.n2, "flush table ip other; add chain ip other in { type filter hook input priority 0; }; add rule ip other in udp dport 53 drop")
	wantStatus(t, time.Minute, s.n1, "Try: check the host's firewall on n2 (table ip other)")
	nft(t, s.n2, "delete table ip other")
	wantStatus(t, time.Minute, s.n1, "site: can trade")
	s.till.await(t, time.Minute, s.n1, s.n2)
}

func (s besideHost) bindsFirst(t *testing.T) {
	for name, command := range map[string]string{"greedy-dns": s.dnsmasq + " -d", "greedy-web": "/opt/busybox httpd -f -p 10250"} {
		apply(t, s.n1, fmt.Sprintf(hostPod, name, "n2", true, "while :; do "+command+"; /opt/busybox sleep 0.5; done", ""))
		wantField(t, s.n1, "kube-system", "pod/"+name, "{.status.phase}", "Running")
	}
	works := func() {
		t.Helper()
		must(t, s.n2.Start(within(t, time.Minute, "the start")))
		eventually(t, time.Minute, "the DNS of n2", func(ctx context.Context) error {
			return askServer(ctx, s.n2.Dial, "10.42.1.1", "kubernetes.default.svc.cluster.local", "10.43.0.1")
		})
		must(t, s.n2.WaitReady(within(t, time.Minute, "n2 being ready")))
		s.till.await(t, time.Minute, s.n1, s.n2)
	}
	must(t, s.n2.Stop(within(t, time.Minute, "the stop")))
	eventually(t, time.Minute, "the pods taking the ports", func(ctx context.Context) error {
		_, err := s.n2.Exec(ctx, "sh", "-c", "netstat -ltn | grep 0.0.0.0:53 && netstat -ltn | grep :10250")
		return err
	})
	works()
	wantStatus(t, 30*time.Second, s.n2, "pod kube-system/greedy-web was stopped, because it held port 10250/TCP")
	wantStatus(t, 30*time.Second, s.n2, "pod kube-system/greedy-dns was stopped, because it held port 53/")
	must(t, s.n2.Kill(t.Context()))
	works()
}
