package vm_test

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

const (
	atollPID      = "$(systemctl show --value -p MainPID atoll-agent)"
	containerdPID = "$(grep -slzx '.*/containerd/config[.]toml' /proc/[0-9]*/cmdline | cut -d/ -f3)"
	proxyPID      = "$(grep -slzx '.*/atoll-ingres[s]' /proc/[0-9]*/cmdline | cut -d/ -f3)"
	bystanders    = atollPID + " " + containerdPID + " " + proxyPID + " $(pidof hello)"

	runOnAgent = "atoll kubectl run --image " + images.Hello + ` --restart Never --overrides '{"spec":{"nodeName":"n2"}}' `

	// shellPod takes a name and a script.
	shellPod = `atoll kubectl apply -f - <<'END'
apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  nodeName: n2
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  volumes: [{name: busybox, hostPath: {path: /opt/busybox}}]
  containers:
  - name: app
    image: ` + images.Hello + `
    command: [/busybox, sh, -c, %q]
    volumeMounts: [{name: busybox, mountPath: /busybox}]
END`

	// A low kernel limit keeps the leak of processes short. systemd's own limit on each container is lifted, because
	// other init systems have none.
	limitThreads = `set -e
echo 1200 >/proc/sys/kernel/threads-max
printf '[Manager]\nDefaultTasksMax=infinity\n' >/etc/systemd/system.conf.d/tasks.conf
systemctl daemon-reload`

	// With as many processes as a full node has, the guard's search for a victim is slower than the leak.
	crowd = `for i in $(seq 400); do /opt/busybox sleep 1d </dev/null >/dev/null 2>&1 & done`

	// An earlier release leaves the same unit, no limits and an unprotected proxy. Eviction is off because an emulated
	// leak is so slow that the kubelet would often come before the guard.
	asUpgraded = `set -e
echo 'kind: KubeletConfiguration' >/var/lib/atoll/agent/etc/kubelet.yaml
mkdir -p /etc/atoll/config.yaml.d
echo 'kubelet-arg+: ["eviction-hard=nodefs.available<1%"]' >/etc/atoll/config.yaml.d/eviction.yaml
echo 0 >/proc/` + proxyPID + `/oom_score_adj
systemctl restart atoll-agent`
)

// leakSite has its agent in the machine. The server is a lab node, because an emulated one starves on a busy host.
type leakSite struct {
	server  *lab.Node
	agent   *vm.Guest
	ingress string // a command that requests a page through the agent's proxy
}

// TestLeakingPod fills an agent of 1 GiB. Lab nodes share the host's memory, and may be unable to lower OOM scores.
func TestLeakingPod(t *testing.T) {
	tier.Soak(t, 20*time.Minute, tier.VM)
	h, root := prepare(t)
	l := lab.New(t, lab.Options{Nodes: 2, Servers: 1})
	m := helloMachine(t, l, root, 2)
	debian, err := vm.Debian(t.Context(), filepath.Join(root, "out", "vm"))
	must(t, err)
	m.Root, m.MemoryMB, m.Files["/opt/install.sh"] = debian, 1024, filepath.Join(root, "scripts", "install.sh")
	m.Files["/opt/busybox"] = h.Busybox
	s := leakSite{server: l.Site(1).Node(1), ingress: fmt.Sprintf("timeout 30 wget -q -O - http://%s/", m.NIC.Address)}
	must(t, s.server.Start(t.Context()))
	must(t, s.server.WaitReady(t.Context()))
	token, err := s.server.ReadFile("/var/lib/atoll/server/token")
	must(t, err)
	s.agent = start(t, h, m)
	expect(t, s.agent, limitThreads, "")
	expect(t, s.agent, fmt.Sprintf("INSTALL_ATOLL_SKIP_DOWNLOAD=true INSTALL_ATOLL_BIN_DIR=/usr/bin INSTALL_ATOLL_WAIT=600 "+
		"ATOLL_TOKEN='%s' sh /opt/install.sh agent --server https://%s:6443", strings.TrimSpace(string(token)), s.server.Address()), "")
	s.await(t, "atoll kubectl get node n2", " Ready")
	s.await(t, "atoll kubectl label namespace default pod-security.kubernetes.io/enforce=privileged", "labeled") // for hostPath
	s.await(t, runOnAgent+"web --port 8080 --expose", "created")
	s.await(t, "atoll kubectl create ingress web --class atoll --rule '/*=web:8080'", "created")

	t.Run("new node", func(t *testing.T) {
		s.awaitUnallocatable(t, 384+100)
		t.Run("memory", func(t *testing.T) { s.survivesLeak(t, "leak", "137|Evicted") })
		t.Run("processes", s.survivesForks)
	})
	t.Run("upgraded node", func(t *testing.T) {
		expect(t, s.agent, asUpgraded, "")
		s.awaitUnallocatable(t, 0)
		expect(t, s.agent, "! grep -i pid /var/lib/atoll/agent/etc/kubelet.yaml && cat /sys/fs/cgroup/kubepods.slice/pids.max", "1200\n")
		expect(t, s.agent, crowd, "")
		t.Run("memory", func(t *testing.T) { s.guardEndsLeak(t, "unreserved") })
		t.Run("swap", func(t *testing.T) {
			// With the default swappiness, it is a matter of chance whether the kernel swaps atoll or drops the page cache.
			expect(t, s.agent, "fallocate -l 1G /swap && mkswap /swap && swapon /swap && echo 200 >/proc/sys/vm/swappiness", "")
			s.guardEndsLeak(t, "swap")
		})
	})
	if t.Failed() {
		t.Log(expect(t, s.agent, "dmesg | grep -i kill; journalctl -u atoll-agent -o cat | grep -iE 'memory|fatal|thread' | tail -n 30", ""))
	}
}

func (s leakSite) awaitUnallocatable(t *testing.T, mib int) {
	s.await(t, `echo $((($(atoll kubectl get node n2 -o jsonpath='{.status.capacity.memory}-{.status.allocatable.memory}' |
		sed 's/Ki//g; s/Mi/*1024/g')) / 1024))`, fmt.Sprintf("^%d\n", mib))
}

func (s leakSite) guardEndsLeak(t *testing.T, pod string) {
	const counter = "grep oom_kill /proc/vmstat"
	before := expect(t, s.agent, counter, "")
	// containerd says Error if systemd removes the cgroup first. The kernel's counter shows who killed in either case.
	s.survivesLeak(t, pod, "137 (OOMKilled|Error)")
	report := "killed container app of pod default/" + pod
	s.await(t, "atoll kubectl get events --field-selector reason=NodeOutOfMemory", report)
	t.Log(expect(t, s.agent, "atoll status", report))
	if after := expect(t, s.agent, counter, ""); after == before {
		t.Errorf("the kill was not counted: %s", after)
	}
}

// survivesLeak leaks memory in a worker whose parent would run on without the worker.
func (s leakSite) survivesLeak(t *testing.T, pod, wantEnd string) {
	s.undisturbed(t, pod, "GOGC=off /bin/hello; exec /busybox sleep 1d", func() {
		address := s.await(t, "atoll kubectl get pod "+pod+" -o jsonpath={.status.podIP}", `^10\.`)
		s.await(t, "timeout 30 wget -q -O - http://"+address+":8080/", "hello from "+pod)
		s.await(t, "n=0; while timeout 30 wget -q -O /dev/null 'http://"+address+":8080/alloc?mb=16&for=100ms'; do n=$((n+16)); done; "+
			"echo leaked $n MiB", "leaked [1-9]")
		awaitOn(t, s.server, 45*time.Second, "atoll kubectl get pod "+pod+
			" -o jsonpath='{.status.phase} {.status.reason} {..terminated.exitCode} {..terminated.reason}'", wantEnd)
	})
}

// survivesForks starts processes until the kernel refuses one, and holds them for ten seconds.
func (s leakSite) survivesForks(t *testing.T) {
	const forks = "(while :; do /busybox sleep 1d & let n++; echo $n >/dev/termination-log; done); exec /busybox sleep 10"
	s.undisturbed(t, "forks", forks, func() {
		started, err := strconv.Atoi(strings.TrimSpace(s.await(t, "atoll kubectl get pod forks -o jsonpath={..terminated.message}", `.`)))
		if err != nil || started < 290 || started > 300 {
			t.Errorf("the pod started %d processes, want nearly 300 of the kernel's 1200: %v", started, err)
		}
	})
	if limit := expect(t, s.agent, "cat /sys/fs/cgroup/kubepods.slice/pids.max", ""); limit != "900\n" {
		t.Errorf("all pods together may have %q processes, want 900", limit)
	}
}

// undisturbed runs a pod until observe returns. The node and the other pod must serve throughout.
func (s leakSite) undisturbed(t *testing.T, pod, script string, observe func()) {
	s.await(t, s.ingress, "hello from web")
	expect(t, s.agent, "for p in "+bystanders+"; do cat /proc/$p/oom_score_adj; done | xargs", "-999 -999 -999 1000\n")
	before := expect(t, s.agent, "echo "+bystanders, "")

	leaking, stop := context.WithCancel(t.Context())
	var probes sync.WaitGroup
	defer probes.Wait()
	defer stop()
	probes.Go(func() { s.probe(leaking, t, s.ingress) })
	probes.Go(func() { s.probe(leaking, t, "timeout 30 atoll kubectl get --raw /api/v1/nodes/n2/proxy/healthz") })
	s.await(t, fmt.Sprintf(shellPod, pod, script), "created")
	observe()
	s.await(t, "atoll kubectl delete pod "+pod, "deleted")
	stop()
	if after := expect(t, s.agent, "echo "+bystanders, ""); after != before {
		t.Errorf("atoll, containerd, the proxy and the other pod had the PIDs %s and now have %s", before, after)
	}
	s.await(t, `atoll kubectl get node n2 -o jsonpath='{.status.conditions[?(@.status=="True")].type}'`, "^Ready$")
	expect(t, s.agent, "atoll status", "")
}

// probe repeats a script on the server until ctx ends. Every run must succeed.
func (s leakSite) probe(ctx context.Context, t *testing.T, script string) {
	var slowest time.Duration
	sent := 0
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		began := time.Now()
		if _, err := s.server.Exec(t.Context(), "sh", "-c", script); err != nil {
			t.Error(err)
		}
		sent, slowest = sent+1, max(slowest, time.Since(began))
	}
	t.Logf("%s: the slowest of %d took %s", script, sent, slowest.Round(time.Millisecond))
}

func (s leakSite) await(t *testing.T, script, pattern string) string {
	t.Helper()
	return awaitOn(t, s.server, 15*time.Minute, script, pattern)
}

// awaitOn repeats a script on a node until the output matches.
func awaitOn(t *testing.T, n *lab.Node, limit time.Duration, script, pattern string) string {
	t.Helper()
	want := regexp.MustCompile(pattern)
	for began := time.Now(); ; time.Sleep(3 * time.Second) {
		out, err := n.Exec(t.Context(), "sh", "-c", script)
		if err == nil && want.MatchString(out) {
			t.Logf("%3.0f s: %q", time.Since(began).Seconds(), out)
			return out
		}
		if time.Since(began) > limit {
			t.Fatalf("%s: want %q, got %v:\n%s", script, pattern, err, out)
		}
	}
}
