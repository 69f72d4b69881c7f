package e2e_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/clock"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// box is a site of one box with an app that should not notice what happens to atoll.
type box struct {
	*site
	app string // its namespace: the Deployment hello with two replicas, and the pod keeper with a claim
}

const settle = 90 * time.Second // from a start to Ready, on an idle machine, with much to spare

// TestLifecycle: whatever ends atoll or the box, starting it again is all that is ever needed, and pods notice as little as possible.
func TestLifecycle(t *testing.T) {
	tier.Full(t, 3*time.Minute)
	l := newLab(t, lab.Options{})
	b := &box{site: &site{lab: l, n1: l.Site(1).Node(1)}, app: "shop"}
	inOrder(t, b, []step[*box]{
		{"an empty disk becomes a Ready node that runs an app", firstStart},
		{"SIGTERM ends it within 20 s, pods run on and answer, and the next start restarts none", stopLeavesPods},
		{"an exec probe whose child hangs fails at its timeout", execProbes},
		{"NVIDIA's runtime is detected and runs the pods of its RuntimeClass", nvidiaRuntime},
		{"a process that was paused goes on", paused},
		{"--disable takes parts away, and gives them back; --kubelet-arg reaches the kubelet, --tls-san the certificate", settings},
		{"a pod gets its image from a registry with a password and an authority of its own", privateRegistry},
		{"killed at any instant, a start is all it needs", killedAtRandom},
		{"after a power cut pods run again with their data, also after more cuts during the start", powerCutsDuringStart},
		{"a router that stays dead after a power cut keeps no pod from running", noAddress},
		{"the network gives another address while it runs: atoll follows, pods run on", otherAddress},
		{"the cable is out for a while: pods go on with the address of the box", cableOut},
		{"without a default route it works and says so", noDefaultRoute},
		{"damaged carried programs on disk are repaired", damagedPrograms},
		{"a damaged database ends the start in words; the good one put back, all is there", damagedDatabase},
		{"a clock that jumps by a year, or begins in the past, stops no pod", wrongClock},
		{"a shutdown that systemd announces waits for pods, the critical ones last", announcedShutdown},
		{"a clock that is a year off at the very first start harms nothing, then or when it is put right", firstStartWrongClock},
		{"killed during its first start, a start is all it needs", firstStartKilled},
		{"no node wrote anything that looks like a crash", func(t *testing.T, b *box) { noCrash(t, b.n1) }},
	})
}

func (b *box) up(t *testing.T) {
	t.Helper()
	must(t, b.n1.Start(within(t, 30*time.Second, "starting")))
	working(t, b.n1)
}

func firstStart(t *testing.T, b *box) {
	began := time.Now()
	b.up(t)
	t.Logf("Ready %s after the start", time.Since(began).Round(10*time.Millisecond))
	b.connect(t)
	b.deploy(t)
	healthy(t, b.n1)
}

// deploy makes the app. Its namespace stays: it is there for all steps.
func (b *box) deploy(t *testing.T) {
	t.Helper()
	eventually(t, 30*time.Second, "making the namespace", func(ctx context.Context) error {
		_, err := b.kube.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: b.app}}, metav1.CreateOptions{})
		return err
	})
	eventually(t, 30*time.Second, "the service account", func(ctx context.Context) error {
		_, err := b.kube.CoreV1().ServiceAccounts(b.app).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
	b.apply(t, b.app, claimYAML+`
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hello}
spec:
  replicas: 2
  selector: {matchLabels: {app: hello}}
  template:
    metadata: {labels: {app: hello}}
    spec:
      containers:
        - name: main
          image: registry.atoll.test/hello:1
          readinessProbe: {httpGet: {path: /readyz, port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: hello}
spec:
  type: NodePort
  selector: {app: hello}
  ports: [{port: 80, targetPort: 8080, nodePort: 30080}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: kept}
data: {since: the first start}
`)
	b.start(t, b.app, tool("keeper", claim("/data", "data")))
	b.inPod(t, b.app, "keeper", "tool", "write", "/data/receipt", "paid 12.50")
	b.readyPods(t, b.app, "hello", 2)
}

// containers returns the running containers of the app by pod.
func (b *box) containers(t *testing.T, replicas int) map[string]string {
	t.Helper()
	out := map[string]string{"keeper": containerOf(b.waitReady(t, b.app, "keeper"))}
	for _, p := range b.readyPods(t, b.app, "hello", replicas) {
		out[p.Name] = containerOf(&p)
	}
	return out
}

// wantApp checks that nothing of the app was lost.
func (b *box) wantApp(t *testing.T, replicas int) {
	t.Helper()
	b.readyPods(t, b.app, "hello", replicas)
	b.waitReady(t, b.app, "keeper")
	eventually(t, 30*time.Second, "reading the volume", func(ctx context.Context) error {
		got, err := b.exec(ctx, b.app, "keeper", "tool", "cat", "/data/receipt") // refused until the kubelet has heard of the pod
		if err == nil && got != "paid 12.50" {
			err = errFinal{fmt.Errorf("the volume holds %q", got)}
		}
		return err
	})
	c, err := b.kube.CoreV1().ConfigMaps(b.app).Get(within(t, 10*time.Second, "reading"), "kept", metav1.GetOptions{})
	if err != nil || c.Data["since"] != "the first start" {
		t.Errorf("the ConfigMap: %v, %v", c, err)
	}
	eventually(t, 30*time.Second, "the app answering from outside", func(ctx context.Context) error {
		_, err := get(ctx, "http://"+b.n1.Address().String()+":30080/")
		return err
	})
}

// wantSame compares containers of before and after. A pod that was not there before is no business of this check.
func wantSame(t *testing.T, before, after map[string]string) {
	t.Helper()
	for name, was := range before {
		if after[name] != was {
			t.Errorf("container of %s was %s, is %s", name, was, after[name])
		}
	}
}

// shims counts the processes that keep containers.
func shims(t *testing.T, n *lab.Node) int {
	t.Helper()
	pids, err := n.Processes()
	must(t, err)
	count := 0
	for _, pid := range pids {
		if text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline")); err == nil && strings.Contains(string(text), "containerd-shim-runc-v2") {
			count++
		}
	}
	return count
}

func stopLeavesPods(t *testing.T, b *box) {
	before, kept := b.containers(t, 2), shims(t, b.n1)
	if kept < 3 {
		t.Fatalf("%d shims for three pods", kept)
	}
	began := time.Now()
	must(t, b.n1.Stop(within(t, 30*time.Second, "stopping")))
	took := time.Since(began)
	t.Logf("stopped after %s", took.Round(10*time.Millisecond))
	if s, err := b.n1.Status(t.Context()); err != nil || s.State != lab.StateStopped || s.Exit != 0 {
		t.Errorf("after SIGTERM: %+v, %v; want exit code 0", s, err)
	}
	if now := shims(t, b.n1); now != kept {
		t.Errorf("%d shims before, %d after the stop", kept, now)
	}
	for range 10 { // over the NodePort, so the rules for services are there too
		if text, err := get(within(t, 10*time.Second, "asking the app"), "http://"+b.n1.Address().String()+":30080/"); err != nil || !strings.HasPrefix(text, "hello from ") {
			t.Errorf("without atoll the app answers %q, %v", text, err)
		}
	}
	b.up(t)
	b.replicas(t, 3) // the controllers, the scheduler and the kubelet have seen the present
	wantSame(t, before, b.containers(t, 3))
	b.replicas(t, 2)
	b.wantApp(t, 2)
}

// replicas scales the Deployment and waits for it: a check that everything from the API to the containers works.
func (b *box) replicas(t *testing.T, count int) {
	t.Helper()
	eventually(t, 30*time.Second, "scaling", func(ctx context.Context) error {
		scale, err := b.kube.AppsV1().Deployments(b.app).GetScale(ctx, "hello", metav1.GetOptions{})
		if err != nil {
			return err
		}
		scale.Spec.Replicas = int32(count) //nolint:gosec // two or three
		_, err = b.kube.AppsV1().Deployments(b.app).UpdateScale(ctx, "hello", scale, metav1.UpdateOptions{})
		return err
	})
	b.readyPods(t, b.app, "hello", count)
}

func paused(t *testing.T, b *box) {
	tier.LongStep(t)
	const pause = time.Minute
	before, containers := mustStatus(t, b.n1), b.containers(t, 2)
	must(t, b.n1.Signal(t.Context(), unix.SIGSTOP))
	<-time.After(pause) // this is what happens to it, not a wait for something
	must(t, b.n1.Signal(t.Context(), unix.SIGCONT))
	b.replicas(t, 3)
	b.replicas(t, 2)
	if after := mustStatus(t, b.n1); after.PID != before.PID || after.State != lab.StateRunning {
		t.Errorf("before the pause %+v, after it %+v", before, after)
	}
	wantSame(t, containers, b.containers(t, 2))
	healthy(t, b.n1)
}

func mustStatus(t *testing.T, n *lab.Node) lab.Status {
	t.Helper()
	s, err := n.Status(t.Context())
	must(t, err)
	return s
}

func settings(t *testing.T, b *box) {
	class := func(ctx context.Context) error {
		_, err := b.kube.StorageV1().StorageClasses().Get(ctx, "local-path", metav1.GetOptions{})
		return err
	}
	metrics := func(ctx context.Context) error {
		return b.kube.CoreV1().RESTClient().Get().AbsPath("/apis/metrics.k8s.io/v1beta1/nodes").Do(ctx).Error()
	}
	dns := func(endpoints int) func(context.Context) error {
		return func(ctx context.Context) error {
			slice, err := b.kube.DiscoveryV1().EndpointSlices("kube-system").Get(ctx, "kube-dns-"+b.n1.Hostname(), metav1.GetOptions{})
			if err == nil && len(slice.Endpoints) != endpoints {
				err = fmt.Errorf("the DNS of this node is %v", slice.Endpoints)
			}
			return err
		}
	}
	eventually(t, 60*time.Second, "the metrics API being there before", metrics)
	must(t, class(within(t, 10*time.Second, "reading the StorageClass")))
	must(t, dns(1)(within(t, 10*time.Second, "reading the endpoints of DNS")))
	b.apply(t, b.app, `
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: closed}
spec: {podSelector: {}, policyTypes: [Ingress]}
`)
	web := b.readyPods(t, b.app, "hello", 2)[0].Status.PodIP + ":8080"
	knock := func(ctx context.Context) error {
		_, err := b.exec(ctx, b.app, "keeper", "tool", "tcp", web, "1500ms")
		return err
	}
	eventually(t, 30*time.Second, "a policy keeping a pod out", func(ctx context.Context) error {
		if knock(ctx) == nil {
			return errors.New("it gets in")
		}
		return nil
	})

	must(t, b.n1.WriteFile("/etc/atoll/config.yaml", []byte("disable: [metrics-server]\ndisable+: [local-storage, coredns, network-policy]\nkubelet-arg: [max-pods=50]\nkube-apiserver-arg: [anonymous-auth=false]\n"), 0o600))
	must(t, b.n1.WriteFile("/etc/atoll/config.yaml.d/shop.yaml", []byte("tls-san: [tills.shop.example]\n"), 0o600))
	restart(t, b.n1)
	if names := servedNames(t, b.n1); !slices.Contains(names, "tills.shop.example") {
		t.Errorf("the certificate of the API is for %q", names)
	}
	eventually(t, 60*time.Second, "room for 50 pods", func(ctx context.Context) error {
		node, err := b.kube.CoreV1().Nodes().Get(ctx, b.n1.Hostname(), metav1.GetOptions{})
		if err == nil && node.Status.Capacity.Pods().Value() != 50 {
			err = fmt.Errorf("the node has room for %s", node.Status.Capacity.Pods())
		}
		return err
	})
	for name, look := range map[string]func(context.Context) error{"StorageClass": class, "metrics API": metrics} {
		eventually(t, 60*time.Second, name+" being taken away", func(ctx context.Context) error {
			err := look(ctx)
			if apierrors.IsNotFound(err) {
				return nil
			}
			return errors.Join(err, errors.New("it is still there"))
		})
	}
	if r := healthy(t, b.n1); slices.ContainsFunc(r.Problems, func(p status.Problem) bool { return p.Severity != status.Note }) {
		t.Errorf("problems because of what was asked for: %+v", r.Problems)
	}
	eventually(t, 30*time.Second, "nobody being sent to the DNS of this node", dns(0))
	eventually(t, 30*time.Second, "nobody enforcing the policy", knock)
	b.wantApp(t, 2) // its volume is not the class's business any more
	must(t, b.kube.NetworkingV1().NetworkPolicies(b.app).Delete(within(t, 10*time.Second, "deleting"), "closed", metav1.DeleteOptions{}))

	onNode(t, b.n1, "rm", "/etc/atoll/config.yaml", "/etc/atoll/config.yaml.d/shop.yaml")
	restart(t, b.n1)
	eventually(t, 60*time.Second, "the StorageClass being back", class)
	eventually(t, 90*time.Second, "the metrics API being back", metrics)
	eventually(t, 30*time.Second, "the DNS of this node being back", dns(1))
}

// servedNames returns the names in the certificate that clients of the API see.
func servedNames(t *testing.T, n *lab.Node) []string {
	t.Helper()
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // looks at the certificate only
	conn, err := dialer.DialContext(within(t, 10*time.Second, "asking for the certificate"), "tcp", n.Address().String()+":6443")
	must(t, err)
	defer conn.Close()
	return conn.(*tls.Conn).ConnectionState().PeerCertificates[0].DNSNames
}

// seeded prints what is needed to see the same instants again.
func seeded(t *testing.T) *rand.Rand {
	seed := uint64(time.Now().UnixNano()) //nolint:gosec // any number will do
	if text := os.Getenv("ATOLL_E2E_SEED"); text != "" {
		n, err := strconv.ParseUint(text, 10, 64)
		must(t, err)
		seed = n
	}
	t.Logf("ATOLL_E2E_SEED=%d", seed)
	return rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // not a secret
}

func rounds(normal, soak int) int {
	if tier.Long() {
		return soak
	}
	return normal
}

func killedAtRandom(t *testing.T, b *box) {
	tier.LongStep(t)
	random := seeded(t)
	before := b.containers(t, 2)
	for i := range 20 {
		after := time.Duration(random.Int64N(int64(6 * time.Second)))
		if i%2 == 1 { // the daemons look at what runs in the first half second
			after /= 12
		}
		<-time.After(after) // the instant
		must(t, b.n1.Signal(t.Context(), unix.SIGKILL))
		_, err := b.n1.WaitExit(within(t, 30*time.Second, "end of the process"))
		must(t, err)
		t.Logf("kill %d after %s", i+1, after.Round(time.Millisecond))
		must(t, b.n1.Start(within(t, 30*time.Second, "starting")))
	}
	working(t, b.n1)
	b.replicas(t, 3)
	wantSame(t, before, b.containers(t, 3))
	b.replicas(t, 2)
	b.wantApp(t, 2)
	healthy(t, b.n1)
}

func powerCutsDuringStart(t *testing.T, b *box) {
	random := seeded(t)
	for i := range rounds(2, 20) {
		must(t, b.n1.Kill(within(t, 60*time.Second, "cutting the power")))
		must(t, b.n1.Start(within(t, 30*time.Second, "starting")))
		after := time.Duration(random.Int64N(int64(8 * time.Second)))
		<-time.After(after) // the instant
		t.Logf("cut %d after %s", i+1, after.Round(time.Millisecond))
	}
	must(t, b.n1.Kill(within(t, 60*time.Second, "cutting the power")))
	b.up(t)
	b.wantApp(t, 2)
	b.replicas(t, 3)
	b.replicas(t, 2)
	healthy(t, b.n1)
}

func damagedPrograms(t *testing.T, b *box) {
	find := func() string {
		return strings.TrimSpace(onNode(t, b.n1, "find", dataDir+"/data", "-name", "runc", "-size", "+1k"))
	}
	runc := find()
	sum := onNode(t, b.n1, "sha256sum", runc)
	must(t, b.n1.Stop(within(t, 40*time.Second, "stopping")))
	onNode(t, b.n1, "sh", "-c", `printf damaged | dd of="$0" bs=1 seek=100000 conv=notrunc`, runc)
	if onNode(t, b.n1, "sha256sum", runc) == sum {
		t.Fatal("the file is not damaged: this test could not fail")
	}
	b.up(t)
	if now := onNode(t, b.n1, "sha256sum", find()); strings.Fields(now)[0] != strings.Fields(sum)[0] {
		t.Errorf("runc is %s, was %s", now, sum)
	}
	log, err := b.n1.Logs()
	must(t, err)
	wantContains(t, "log", log[max(0, len(log)-100_000):], "carried programs on disk are damaged, unpacking them again")
	b.replicas(t, 3) // needs runc
	b.replicas(t, 2)
}

func damagedDatabase(t *testing.T, b *box) {
	const folder = dataDir + "/server/db"
	before := b.containers(t, 2)
	must(t, b.n1.Stop(within(t, 40*time.Second, "stopping")))
	onNode(t, b.n1, "cp", "-a", folder, "/var/lib/rescue")
	onNode(t, b.n1, "sh", "-c", "dd if=/dev/urandom of="+folder+"/state.db bs=4096 seek=3 count=40 conv=notrunc && rm -f "+folder+"/state.db-*")
	damaged := onNode(t, b.n1, "sha256sum", folder+"/state.db")
	must(t, b.n1.Start(within(t, 30*time.Second, "starting")))
	code, err := b.n1.WaitExit(within(t, 60*time.Second, "end of the start"))
	must(t, err)
	if code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
	log, err := b.n1.Logs()
	must(t, err)
	wantContains(t, "log", log[max(0, len(log)-20_000):], "Error: start server: ", "datastore: ", "the state's file is damaged", "Try:   restore a snapshot")
	if now := onNode(t, b.n1, "sha256sum", folder+"/state.db"); now != damaged {
		t.Error("the damaged file was changed: nothing may be lost that could be rescued")
	}
	t.Run("the copy put back", func(t *testing.T) {
		onNode(t, b.n1, "sh", "-c", "rm -r "+folder+" && cp -a /var/lib/rescue "+folder)
		b.up(t)
		wantSame(t, before, b.containers(t, 2))
		b.wantApp(t, 2)
	})
}

func wrongClock(t *testing.T, b *box) {
	tier.LongStep(t)
	const year = 365 * 24 * time.Hour
	before := b.containers(t, 2)
	jump := func(d time.Duration) {
		err := b.n1.ShiftClock(within(t, 10*time.Second, "the jump"), d)
		if errors.Is(err, clock.ErrMachine) {
			t.Skip(err)
		}
		must(t, err)
	}
	jump(year)
	_, err := b.n1.WaitExit(within(t, 90*time.Second, "the end of the process, to start again with certificates for the new time"))
	must(t, err)
	log, err := b.n1.Logs()
	must(t, err)
	wantContains(t, "log", log[max(0, len(log)-20_000):], "the clock was set by 8760h")

	// An empty battery.
	must(t, b.n1.Start(within(t, 30*time.Second, "starting")))
	jump(-5 * year)
	eventually(t, settle, "the API answering", func(ctx context.Context) error { // WaitReady would compare the node's times with ours
		_, err := b.kube.CoreV1().Nodes().Get(ctx, b.n1.Hostname(), metav1.GetOptions{})
		return err
	})
	// Containers keep the machine's clock: to the kubelet they begin in five years, and it waits with their probes until then: no look at Ready.
	eventually(t, settle, "a status that tells of the clock", func(ctx context.Context) error {
		return reportMentions(ctx, b.n1, "the clock is behind", "date -s")
	})

	restart(t, b.n1) // with the machine's clock
	wantSame(t, before, b.containers(t, 2))
	b.wantApp(t, 2)
}

// firstStartWrongClock: what is made at the first start, authorities above all, has to be good for the wrong time and for the right one.
func firstStartWrongClock(t *testing.T, b *box) {
	const year = 365 * 24 * time.Hour
	for _, off := range []time.Duration{year, -year}[:rounds(1, 2)] {
		must(t, b.n1.Blank(within(t, 60*time.Second, "a new disk")))
		must(t, b.n1.Start(within(t, 30*time.Second, "starting")))
		err := b.n1.ShiftClock(within(t, 10*time.Second, "the clock"), off) // long before the first certificate
		if errors.Is(err, clock.ErrMachine) {
			t.Skip(err)
		}
		must(t, err)
		began := time.Now()
		eventually(t, settle, "the node working by its own clock", func(ctx context.Context) error {
			r, err := report(ctx, b.n1)
			if err == nil && !r.Healthy {
				err = fmt.Errorf("%s: %+v", r.Summary, r.Problems)
			}
			return err
		})
		t.Logf("%s off: healthy after %s", off, time.Since(began).Round(10*time.Millisecond))
		if end := certificates(t, b.n1)["server-ca"].NotAfter; off > 0 && time.Until(end) < pki.AuthorityLifetime+off/2 {
			t.Fatalf("the authority ends on %s: it was made before the clock was wrong, and this test could not fail", end)
		}
		restart(t, b.n1) // with the machine's clock
	}
}

func firstStartKilled(t *testing.T, b *box) {
	random := seeded(t)
	must(t, b.n1.Blank(within(t, 60*time.Second, "a new disk")))
	for i := range rounds(4, 20) {
		must(t, b.n1.Start(within(t, 30*time.Second, "starting")))
		// Later in each round, up to more than a first start takes.
		after := time.Duration(random.Int64N(int64(min(i+1, 6)) * int64(1500*time.Millisecond)))
		<-time.After(after) // the instant
		must(t, b.n1.Signal(t.Context(), unix.SIGKILL))
		_, err := b.n1.WaitExit(within(t, 30*time.Second, "end of the process"))
		must(t, err)
		t.Logf("kill %d after %s", i+1, after.Round(time.Millisecond))
	}
	b.up(t)
	b.connect(t)
	b.deploy(t)
	b.wantApp(t, 2)
	healthy(t, b.n1)
	for _, c := range certificates(t, b.n1) {
		if c.Error != "" {
			t.Error(c)
		}
	}
}
