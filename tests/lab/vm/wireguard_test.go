package vm_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// TestWireGuardKernel runs the test of pkg/network/wireguard that the host's kernel may be unable to run.
func TestWireGuardKernel(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.VM)
	h, root := prepareGeneric(t)
	binary := filepath.Join(t.TempDir(), "test")
	build := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-c", "-o", binary, "./pkg/network/wireguard")
	build.Dir, build.Env, build.Stderr = root, append(os.Environ(), "CGO_ENABLED=0"), t.Output()
	must(t, build.Run())
	out, code := run(t, h, vm.Machine{
		CPUs: 1, MemoryMB: 512, Files: map[string]string{"/test": binary},
		Script: "ATOLL_WIREGUARD=1 /test -test.v -test.run TestKernel",
	})
	t.Log(out)
	if code != 0 || !strings.Contains(out, "--- PASS") {
		t.Errorf("exit code %d", code)
	}
}

const (
	helloEverywhere = `mkdir -p /var/lib/atoll/server/manifests
cat >/var/lib/atoll/server/manifests/hello.yaml <<END
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: hello, namespace: default}
spec:
  selector: {matchLabels: {app: hello}}
  template:
    metadata: {labels: {app: hello}}
    spec: {containers: [{name: hello, image: "` + images.Hello + `"}]}
---
apiVersion: v1
kind: Service
metadata: {name: hello, namespace: default}
spec: {type: NodePort, selector: {app: hello}, ports: [{port: 8080, nodePort: 30080}]}
END`
	// Each start of atoll's CLI takes seconds of the emulated processor, so pods are entered directly.
	inPod      = "nsenter -t $(pidof hello) -n "
	podAddress = inPod + `ip -4 -o addr show eth0 | awk -F '[ /]+' '{ printf $4 }'`
	stopAtoll  = "kill $(cat /run/node.pid); while [ -e /proc/$(cat /run/node.pid)/exe ]; do sleep 1; done"
	nodeStatus = "atoll status || sleep 5"
	nft        = "/var/lib/atoll/data/*/bin/nft "
)

func helloMachine(t *testing.T, l *lab.Lab, root string, node int) vm.Machine {
	return vm.Machine{
		Hostname: fmt.Sprint("n", node), NIC: nicOf(t, l, node), CPUs: 1, MemoryMB: 3072,
		Disk: filepath.Join(t.TempDir(), "disk.img"), DiskMB: 8192,
		Files: map[string]string{
			"/usr/bin/atoll":                        filepath.Join(root, "bin", "atoll"),
			"/var/lib/atoll/agent/images/hello.tar": filepath.Join(root, "out", "images", "hello.tar"),
		},
	}
}

func startAtoll(t *testing.T, g *vm.Guest, args string) {
	t.Helper()
	expect(t, g, "echo root:x:0:0::/:/bin/sh >/etc/passwd", "")
	expect(t, g, "atoll "+args+" >>/var/atoll.log 2>&1 & echo $! >/run/node.pid", "")
}

// TestWireGuardOnTheWire turns WireGuard on in a running site of one server and one agent, and searches the frames on
// the server's cable for what the pods say to each other.
func TestWireGuardOnTheWire(t *testing.T) {
	tier.Soak(t, 20*time.Minute, tier.VM)
	h, root := prepareGeneric(t)
	l := lab.New(t, lab.Options{Nodes: 2})
	n1, n2 := helloMachine(t, l, root, 1), helloMachine(t, l, root, 2)
	n1.NIC.Capture = filepath.Join(t.TempDir(), "n1.pcap")
	serve := "server --disable metrics-server --token wireguard-test-token"
	join := fmt.Sprintf("agent --server https://%s:6443 --token wireguard-test-token", n1.NIC.Address)
	server := start(t, h, n1)
	expect(t, server, helloEverywhere, "")
	startAtoll(t, server, serve)
	agent := start(t, h, n2)
	startAtoll(t, agent, join)
	defer func() {
		for _, g := range []*vm.Guest{server, agent} {
			if t.Failed() {
				t.Log(g.Exec(t.Context(), "ip route; tail -n 40 /var/atoll.log"))
			}
		}
	}()
	address := expect(t, agent, podAddress, "10.42.")

	// The request and its echo each fill several packets, so they also need the right MTU.
	send := func(when string, arrives, readable bool) {
		t.Helper()
		marker := rand.Text()
		request := inPod + fmt.Sprintf(
			`timeout 8 wget -q -O - --header "Marker: $(yes %s | head -n 200 | xargs)" http://%s:8080/headers`, marker, address)
		if arrives {
			expect(t, server, request, marker)
		} else {
			expect(t, server, "! "+request, "")
			// A query carries the marker in its first packet, without waiting for a connection.
			expect(t, server, fmt.Sprintf("! %s timeout 3 nslookup %s %s", inPod, marker, address), "")
		}
		frames, err := os.ReadFile(n1.NIC.Capture)
		must(t, err)
		count := bytes.Count(frames, []byte(marker))
		t.Logf("%s: the marker occurs %d times in %d captured bytes", when, count, len(frames))
		if readable != (count > 0) {
			t.Errorf("%s: readable on the wire is %v", when, !readable)
		}
	}
	send("by default", true, true)

	expect(t, server, stopAtoll, "")
	startAtoll(t, server, serve+" --flannel-backend wireguard-native")
	expect(t, server, "ip addr show flannel-wg", "inet 10.42.")
	expect(t, server, nodeStatus, "this node uses WireGuard and that node does not")
	expect(t, agent, nodeStatus, "that node uses WireGuard and this node does not")
	send("while the nodes disagree", false, false)

	expect(t, agent, stopAtoll, "")
	startAtoll(t, agent, join)
	send("with WireGuard", true, false)
	// A NodePort forwards with the tunnel's address as the source, because the peer accepts no LAN address.
	expect(t, agent, fmt.Sprintf("timeout 8 wget -q -O - http://%s:30080/ip", n1.NIC.Address), ".0\n")
	expect(t, server, "atoll status", "")
	expect(t, agent, stopAtoll, "")
	send("while atoll is stopped", true, false)

	const keySum = "sync; sha256sum /var/lib/atoll/agent/wireguard.key"
	key := expect(t, agent, keySum, "")
	expect(t, server, nft+
		"'table ip wall { chain in { type filter hook input priority 0; udp dport 51820 drop; }; }'", "")
	agent.Kill()
	agent = start(t, h, n2)
	startAtoll(t, agent, join)
	expect(t, agent, inPod+"ip link show eth0", "mtu 1420")
	expect(t, agent, keySum, key)
	t.Log(expect(t, agent, nodeStatus, "no WireGuard handshake"))
	expect(t, server, nft+"delete table ip wall", "")
	send("after a power cut", true, false)

	expect(t, agent, stopAtoll, "") // the pod and the tunnel's far end stay
	expect(t, server, "atoll kubectl delete node n2", "deleted")
	send("after the node's removal", false, false)

	expect(t, server, stopAtoll, "")
	startAtoll(t, server, serve)
	expect(t, server, "! ip link show flannel-wg && ip addr show flannel.1", "inet 10.42.")
}
