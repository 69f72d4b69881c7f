package vm_test

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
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
	s := leakSite{server: l.Site(1).Node(1), ingress: fmt.Sprintf("timeout 30 wget -q -O - http://%s/", m.NIC.Address)}
	must(t, s.server.Start(t.Context()))
	must(t, s.server.WaitReady(t.Context()))
	token, err := s.server.ReadFile("/var/lib/atoll/server/token")
	must(t, err)
	s.agent = start(t, h, m)
	expect(t, s.agent, fmt.Sprintf("INSTALL_ATOLL_SKIP_DOWNLOAD=true INSTALL_ATOLL_BIN_DIR=/usr/bin INSTALL_ATOLL_WAIT=600 "+
		"ATOLL_TOKEN='%s' sh /opt/install.sh agent --server https://%s:6443", strings.TrimSpace(string(token)), s.server.Address()), "")
	s.await(t, "atoll kubectl get node n2", " Ready")
	s.await(t, runOnAgent+"web --port 8080 --expose", "created")
	s.await(t, "atoll kubectl create ingress web --class atoll --rule '/*=web:8080'", "created")

	t.Run("new node", func(t *testing.T) { s.survivesLeak(t, 384) })
	t.Run("upgraded node", func(t *testing.T) {
		// An earlier release leaves the same unit, no reservation and an unprotected proxy.
		expect(t, s.agent, "sed -i '/^kubeReserved:/,+1d' /var/lib/atoll/agent/etc/kubelet.yaml && "+
			"echo 0 >/proc/"+proxyPID+"/oom_score_adj && systemctl restart atoll-agent", "")
		s.survivesLeak(t, 0)
	})
}

func (s leakSite) survivesLeak(t *testing.T, reservedMiB int) {
	const evictionMiB = 100
	s.await(t, `echo $((($(atoll kubectl get node n2 -o jsonpath='{.status.capacity.memory}-{.status.allocatable.memory}' |
		sed 's/Ki//g; s/Mi/*1024/g')) / 1024))`, fmt.Sprintf("^%d\n", reservedMiB+evictionMiB))
	s.await(t, s.ingress, "hello from web")
	expect(t, s.agent, "for p in "+bystanders+"; do cat /proc/$p/oom_score_adj; done | xargs", "-999 -999 -999 1000\n")
	before := expect(t, s.agent, "echo "+bystanders, "")
	s.await(t, runOnAgent+"leak --env GOGC=off", "created")
	address := s.await(t, "atoll kubectl get pod leak -o jsonpath={.status.podIP}", `^10\.`)
	s.await(t, "timeout 30 wget -q -O - http://"+address+":8080/", "hello from leak")

	leaking, stop := context.WithCancel(t.Context())
	var probes sync.WaitGroup
	defer probes.Wait()
	defer stop()
	probes.Go(func() { s.probe(leaking, t, s.ingress) })
	probes.Go(func() { s.probe(leaking, t, "timeout 30 atoll kubectl get --raw /api/v1/nodes/n2/proxy/healthz") })
	s.await(t, "n=0; while timeout 30 wget -q -O /dev/null 'http://"+address+":8080/alloc?mb=16&for=100ms'; do n=$((n+16)); done; "+
		"echo leaked $n MiB", "leaked [1-9]")
	s.await(t, "atoll kubectl get pod leak -o jsonpath='{.status.reason} {..terminated.exitCode}'", "137|Evicted")
	s.await(t, "atoll kubectl delete pod leak", "deleted")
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

// await repeats a script on the server until its output matches.
func (s leakSite) await(t *testing.T, script, pattern string) string {
	t.Helper()
	want := regexp.MustCompile(pattern)
	for began := time.Now(); ; time.Sleep(3 * time.Second) {
		out, err := s.server.Exec(t.Context(), "sh", "-c", script)
		if err == nil && want.MatchString(out) {
			t.Logf("%3.0f s: %q", time.Since(began).Seconds(), out)
			return out
		}
		if time.Since(began) > 15*time.Minute {
			t.Fatalf("%s: want %q, got %v:\n%s", script, pattern, err, out)
		}
	}
}
