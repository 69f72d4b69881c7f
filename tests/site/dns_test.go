package site_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	noSuchHost = "no such host"
	siteHosts  = `apiVersion: atoll.dev/v1
kind: SiteSettings
metadata: {name: atoll}
spec: {dns: {hosts: [{ip: 192.0.2.7, hostnames: [till.shop.test, scale]}]}}
`
	askingPod = `apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: kube-system}
spec: {nodeName: n1, volumes: [{name: opt, hostPath: {path: /opt}}],
  containers: [{name: main, image: "registry.atoll.test/tool:1", volumeMounts: [{name: opt, mountPath: /opt}]}], %s}
`
)

// askers are pods on one node that look names up with musl, glibc and Go.
type askers struct{ node *lab.Node }

func (a askers) install(t *testing.T) {
	for library, compiler := range map[string]string{"musl": "musl-gcc", "glibc": "gcc"} {
		file := filepath.Join(t.TempDir(), library)
		out, err := exec.CommandContext(t.Context(), compiler, "-static", "-o", file, "testdata/lookup.c").CombinedOutput()
		if err != nil {
			t.Fatalf("%s, which scripts/deps installs: %v\n%s", compiler, err, out)
		}
		binary, err := os.ReadFile(file)
		must(t, errors.Join(err, a.node.WriteFile("/opt/"+library, binary, 0o755)))
	}
	busybox, err := os.ReadFile("/bin/busybox")
	must(t, errors.Join(err, a.node.WriteFile("/opt/sh", busybox, 0o755)))
}

func (a askers) start(t *testing.T, specs map[string]string) {
	for name, spec := range specs {
		apply(t, a.node, fmt.Sprintf(askingPod, name, spec))
	}
	for name := range specs {
		wantField(t, a.node, "kube-system", "pod/"+name, "{.status.phase}", "Running")
	}
}

// ask makes each query, such as "dns NAME", with each resolver, and compares the answer.
func (a askers) ask(t *testing.T, pod string, want map[string]string) error {
	var commands, answers []string
	for query, answer := range want {
		for _, resolver := range []string{"/opt/musl", "/opt/glibc", "tool"} {
			commands, answers = append(commands, fmt.Sprintf("echo $(%s %s 2>&1)", resolver, query)), append(answers, answer)
		}
	}
	out := try(t, a.node, "atoll", "kubectl", "-n", "kube-system", "exec", pod, "--", "/opt/sh", "-c", strings.Join(commands, "\n"))
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) != len(commands) {
		return fmt.Errorf("pod %s: %s", pod, out)
	}
	var wrong []error
	for i, line := range lines {
		if !strings.HasSuffix(strings.TrimSuffix(line, "."), answers[i]) {
			wrong = append(wrong, fmt.Errorf("pod %s: %s gives %q, want %q", pod, commands[i], line, answers[i]))
		}
	}
	return errors.Join(wrong...)
}

func (a askers) want(t *testing.T, want map[string]string, pods ...string) {
	t.Helper()
	for _, pod := range pods {
		began := time.Now()
		if err := a.ask(t, pod, want); err != nil {
			t.Error(err)
		}
		t.Logf("pod %s: %d lookups in %s", pod, 3*len(want), time.Since(began).Round(10*time.Millisecond))
	}
}

// await wants 30 right answers in a row.
func (a askers) await(t *testing.T, pod, name, address string) {
	t.Helper()
	eventually(t, time.Minute, name+" resolving", func(context.Context) (err error) {
		for i := 0; i < 10 && err == nil; i++ {
			err = a.ask(t, pod, map[string]string{"dns " + name: address})
		}
		return err
	})
}

// lookUpOnce asks the Service kube-dns from a node. Unlike a resolver, it never repeats a query.
func lookUpOnce(ctx context.Context, n *lab.Node, name string) error {
	conn, err := n.Dial(ctx, "udp", "10.43.0.10:53")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	client := dns.Client{Timeout: 20 * time.Second}
	reply, _, err := client.ExchangeWithConnContext(ctx, new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA), &dns.Conn{Conn: conn})
	if err == nil && len(reply.Answer) == 0 {
		err = fmt.Errorf("%s has no address: %s", name, dns.RcodeToString[reply.Rcode])
	}
	return err
}

func TestNamesInsideTheShop(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	l := lab.New(t, lab.Options{Binary: os.Getenv(envBinary), Nodes: 2})
	n1, n2 := l.Site(1).Node(1), l.Site(1).Node(2)
	world, err := l.World()
	must(t, err)
	resolver, err := l.Resolver()
	must(t, err)
	a := askers{n1}
	a.install(t)
	must(t, l.Up(within(t, 3*time.Minute, "the start")))
	apply(t, n1, siteHosts)
	a.start(t, map[string]string{
		"plain": "", "host-cluster": "hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet",
		"none":    `dnsPolicy: None, dnsConfig: {nameservers: [10.43.0.10], searches: [own.test], options: [{name: ndots, value: "5"}]}`,
		"default": "dnsPolicy: Default", "host": "hostNetwork: true",
	})
	a.await(t, "plain", "till.shop.test", "192.0.2.7")
	full := map[string]string{
		"dns kube-dns.kube-system.svc.cluster.local": "10.43.0.10", "dns 10-42-0-77.default.pod.cluster.local": "10.42.0.77",
		"dns nobody.default.svc.cluster.local": noSuchHost, "ptr 10.43.0.1": "kubernetes.default.svc.cluster.local",
		"ptr 10.42.1.77": noSuchHost, "ptr 10.43.0.77": noSuchHost, "ptr " + n2.Address().String(): noSuchHost,
	}
	short := map[string]string{
		"dns kube-dns": "10.43.0.10", "dns kubernetes.default": "10.43.0.1", "dns kubernetes.default.svc": "10.43.0.1",
		"dns till.shop.test": "192.0.2.7",
	}

	t.Run("outside names resolve", func(t *testing.T) {
		a.want(t, map[string]string{"dns " + lab.OutsideName: world.String(), "dns office": world.String()}, "plain", "host-cluster", "default", "host")
	})
	t.Run("the uplink is cut", func(t *testing.T) {
		must(t, l.Site(1).CutWAN())
		defer func() { must(t, l.Site(1).HealWAN()) }()
		a.want(t, full, "plain", "host-cluster", "none")
		a.want(t, short, "plain", "host-cluster")
		a.want(t, map[string]string{"dns scale": "192.0.2.7"}, "plain")
		// Kubernetes gives these two the host's resolver, and so no name in the site but their own.
		own := on(t, n1, "atoll", "kubectl", "-n", "kube-system", "get", "pod", "default", "-o", "jsonpath={.status.podIP}")
		a.want(t, map[string]string{"dns default": own, "ptr " + own: "default"}, "default")
		a.want(t, map[string]string{"dns n1": n1.Address().String()}, "host")
		wantStatus(t, 30*time.Second, n1, "this node works")
	})
	t.Run("a node has no name server", func(t *testing.T) {
		must(t, n2.WriteFile("/etc/resolv.conf", nil, 0o644))
		must(t, n2.Restart(within(t, time.Minute, "the restart"))) // which also empties its cache
		wantField(t, n1, "kube-system", "endpointslice/kube-dns-n2", "{.endpoints[0].conditions.ready}", "true")
		wantStatus(t, 30*time.Second, n2, "node n2 has no name server")
		wantStatus(t, 30*time.Second, n1, "n2 has no name server")
		eventually(t, time.Minute, "n2 resolving outside names", func(ctx context.Context) (err error) {
			for i := 0; i < 30 && err == nil; i++ {
				err = lookUpOnce(ctx, n2, lab.OutsideName)
			}
			return err
		})
	})
	const inside = "kubernetes.default.svc.cluster.local"
	t.Run("no lookup is lost while its node's atoll restarts", func(t *testing.T) {
		ctx, restarted := within(t, 2*time.Minute, "the restart"), make(chan error, 1)
		go func() { restarted <- errors.Join(n2.Restart(ctx), n2.WaitReady(ctx)) }()
		for len(restarted) == 0 {
			if err := lookUpOnce(ctx, n2, inside); err != nil {
				t.Error(err)
			}
			time.Sleep(50 * time.Millisecond)
		}
		must(t, <-restarted)
		wantField(t, n1, "kube-system", "endpointslice/kube-dns-n2", "{.endpoints[0].conditions.ready}", "true")
	})
	t.Run("no lookup goes to a silent node", func(t *testing.T) {
		must(t, n2.CutLAN())
		defer func() { must(t, n2.HealLAN()) }()
		for range 30 {
			must(t, lookUpOnce(t.Context(), n1, inside))
		}
	})
	t.Run("search domains answer for every name", func(t *testing.T) {
		must(t, n1.WriteFile("/etc/resolv.conf", fmt.Appendf(nil, "nameserver %s\nsearch %s %s\n", resolver, lab.EmptyDomain, lab.WildcardDomain), 0o644))
		a.start(t, map[string]string{"misled": ""})
		wantStatus(t, time.Minute, n1, lab.WildcardDomain+" answers for every name, so")
		wantStatus(t, time.Minute, n1, lab.EmptyDomain+" answers for every name without an address")
		a.await(t, "misled", "till.shop.test", "192.0.2.7")
		a.want(t, full, "misled")
		a.want(t, short, "misled")
	})
}
