package site_test

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const podWithRequest = `
apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  nodeName: n1
  restartPolicy: Never
  containers: [{name: hello, image: ` + images.Hello + `, resources: {requests: {memory: %dKi}}}]
`

// TestMemoryReservation upgrades a full server of the third release, and adds a new agent. TestLeakingPod in
// tests/lab/vm covers the OOM scores and a machine that runs out of memory.
func TestMemoryReservation(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.ThirdRelease)
	l := lab.New(t, lab.Options{Nodes: 2, Servers: 1, Images: archives(t), Binary: os.Getenv(envBinary)})
	server, agent := l.Site(1).Node(1), l.Site(1).Node(2)
	s := &ingressSite{shop: &shop{lab: l, site: l.Site(1)}, servers: []*lab.Node{server}, till: agent, roots: x509.NewCertPool()}
	config, err := server.Configured()
	must(t, err)
	must(t, server.SetBinary(released.V03.Binary(t)))
	s.start(t, server)
	s.awaitReady(t, 2*time.Minute, server)

	var capacityKiB int
	_, err = fmt.Sscanf(s.kubectl(t, "get", "node", "n1", "-o=jsonpath={.status.capacity.memory}"), "%dKi", &capacityKiB)
	must(t, err)
	unreservedKiB := capacityKiB - 100<<10 // the eviction threshold
	wantAllocatable := func(n *lab.Node, kib int) {
		t.Helper()
		want := fmt.Sprintf("=%dKi", kib)
		if kib%1024 == 0 {
			want = fmt.Sprintf("=%dMi", kib>>10)
		}
		s.awaitOutput(t, want, "get", "node", n.Hostname(), "-o=jsonpath=={.status.allocatable.memory}")
	}
	runPod := func(name string, requestKiB int) {
		t.Helper()
		apply(t, server, fmt.Sprintf(podWithRequest, name, requestKiB))
		s.awaitOutput(t, "Running", "get", "pod", name)
	}
	restart := func() {
		t.Helper()
		must(t, server.Restart(within(t, time.Minute, "the restart")))
		s.awaitReady(t, 2*time.Minute, server)
	}

	t.Log("an upgraded node keeps a pod that requests nearly all its memory, and a new node reserves some")
	runPod("large", unreservedKiB-16<<10) // the rest is for the pod of web
	must(t, server.SetBinary(config.Binary))
	restart()
	apply(t, server, deployment("web", 1), fmt.Sprintf(tillService, "ClusterIP"), ingressFor("till", "till.shop.test"))
	s.awaitOutput(t, "Running", "get", "pods", "-l", "app=web")
	s.start(t, agent)
	wantAllocatable(agent, unreservedKiB-640<<10) // the lab needs a machine above 3 GiB
	wantAllocatable(server, unreservedKiB)
	s.awaitOutput(t, "Running", "get", "pod", "large")
	s.kubectl(t, "delete", "pod", "large")

	t.Log("the owner opts in, and a leak ends at the allocatable memory")
	const podsKiB = 300 << 10
	setting := fmt.Sprintf("kubelet-arg+: [kube-reserved=memory=%dKi]\n", unreservedKiB-podsKiB)
	must(t, server.WriteFile("/etc/atoll/config.yaml.d/memory.yaml", []byte(setting), 0o600))
	restart()
	wantAllocatable(server, podsKiB)
	runPod("leak", 0)
	ca := s.awaitAnswer(t, server.Address(), "http://any.test/.well-known/atoll/ca.crt", "BEGIN CERTIFICATE")
	s.roots.AppendCertsFromPEM([]byte(strings.TrimPrefix(ca, "HTTP/1.1 ")))
	s.awaitAnswer(t, server.Address(), "https://till.shop.test/", "hello from web-")
	s.underRequests(t, []netip.Addr{server.Address()}, func() {
		// The leak is finite, so that a missing limit fails the test and spares the host.
		s.kubectl(t, "get", "--request-timeout=10s", "--raw", "/api/v1/namespaces/default/pods/leak:8080/proxy/alloc?mb=600")
		eventually(t, time.Minute, "the pod's death", func(context.Context) error {
			if out := on(t, server, "atoll", "kubectl", "get", "pod", "leak"); !strings.Contains(out, "OOMKilled") {
				return fmt.Errorf("kubectl printed %s", out)
			}
			return nil
		})
	})
	s.awaitReady(t, time.Minute, server)
}

func TestCNIPluginInTheStableDirectory(t *testing.T) {
	tier.Soak(t, time.Minute)
	l := lab.New(t, lab.Options{Nodes: 1, Servers: 1, Images: archives(t), Binary: os.Getenv(envBinary)})
	must(t, l.Up(within(t, 2*time.Minute, "the site coming up")))
	n := l.Site(1).Node(1)
	// Like Multus, the plugin comes first by its file name and delegates to a bundled one.
	on(t, n, "sh", "-ec", `mkdir -p /opt/cni/bin
		printf '#!/lab/bin/sh\necho $CNI_COMMAND >>/run/extra\nexec ${CNI_PATH%%%%:*}/ptp\n' >/opt/cni/bin/extra
		chmod +x /opt/cni/bin/extra
		cd /var/lib/atoll/agent/etc/cni/net.d
		sed 's/"ptp"/"extra"/' 10-atoll.conflist >new && mv new 00-extra.conflist`)
	apply(t, n, fmt.Sprintf(podWithRequest, "web", 0))
	on(t, n, "atoll", "kubectl", "wait", "--for=condition=Ready", "pod/web", "--timeout=1m")
	on(t, n, "grep", "ADD", "/run/extra")
}
