package site_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// closedNamespace denies all traffic in kube-system. Its pods never get an address, so the nodes also drop the packets
// of all unknown pod addresses.
const closedNamespace = `apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: closed, namespace: kube-system}
spec: {podSelector: {}, policyTypes: [Ingress, Egress]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: waiting, namespace: kube-system}
spec:
  selector: {matchLabels: {app: waiting}}
  template:
    metadata: {labels: {app: waiting}}
    spec:
      volumes: [{name: missing, secret: {secretName: missing}}]
      containers: [{name: main, image: "registry.atoll.test/tool:1", volumeMounts: [{name: missing, mountPath: /missing}]}]
`

// probedShop has three servers with a pod each, and a till.
type probedShop struct {
	*shop
	servers []*lab.Node
	till    *lab.Node
	address netip.Addr
}

// ownerRule adds a firewall rule that atoll must not override.
func ownerRule(t *testing.T, hook, rule string, nodes ...*lab.Node) (remove func()) {
	for _, n := range nodes {
		nft(t, n, "add table inet owner; add chain inet owner c { type filter hook "+hook+" priority 10; }; add rule inet owner c "+rule)
	}
	return func() {
		for _, n := range nodes {
			nft(t, n, "delete table inet owner")
		}
	}
}

func (s probedShop) awaitHolder(t *testing.T, among ...*lab.Node) (holder *lab.Node) {
	t.Helper()
	eventually(t, time.Minute, fmt.Sprint("the virtual IP on one of ", hostnames(among)), func(context.Context) error {
		i := slices.IndexFunc(among, func(n *lab.Node) bool { return holds(t, n, s.address) })
		if i < 0 {
			return errors.New("none has it")
		}
		holder = among[i]
		return nil
	})
	return holder
}

// awaitSales wants so many answers in a row that no unreachable pod can be among the endpoints.
func (s probedShop) awaitSales(t *testing.T, ports ...uint16) {
	t.Helper()
	eventually(t, time.Minute, "the till being served", func(ctx context.Context) (err error) {
		for i := 0; i < 40 && err == nil; i++ {
			_, err = get(ctx, s.till, netip.AddrPortFrom(s.address, ports[i%len(ports)]).String())
		}
		return err
	})
}

func wantVerdict(t *testing.T, n *lab.Node, state status.TradeState, text string) {
	t.Helper()
	eventually(t, time.Minute, fmt.Sprintf("the verdict %s %s", state, text), func(ctx context.Context) error {
		r, err := report(ctx, n)
		if err == nil && (r.Trade == nil || r.Trade.State != state || !strings.Contains(r.Trade.Cause().Text, text)) {
			err = fmt.Errorf("%+v, with the problems %+v", r.Trade, r.Problems)
		}
		return err
	})
}

// never does something, and fails if a server logs the line from then until the probe has had time to act.
func (s probedShop) never(t *testing.T, line string, do func()) {
	t.Helper()
	before := s.logged(t, line)
	do()
	time.Sleep(25 * time.Second) // passing rounds leave no trace to wait for
	if s.logged(t, line) != before {
		t.Errorf("a server has logged %q", line)
	}
}

func (s probedShop) logged(t *testing.T, line string) (count int) {
	for _, n := range s.servers {
		log, err := n.Logs()
		must(t, err)
		count += strings.Count(log, line)
	}
	return count
}

const probeFails = "the pod network probe fails"

func TestPodNetworkProbe(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := probedShop{shop: newShop(t, 4, lab.Options{})}
	s.servers, s.till = s.site.Nodes()[:3], s.site.Node(4)
	n1, octets := s.servers[0], s.till.Address().As4()
	octets[3] = 200
	s.address = netip.AddrFrom4(octets)
	must(t, s.till.PowerOn(t.Context()))
	s.start(t, s.servers...)
	s.awaitReady(t, 3*time.Minute, s.servers...)
	s.awaitVoters(t, 2*time.Minute, n1, "n1", "n2", "n3")
	apply(t, n1, paymentShop{mainVIP: s.address.String()}.settings(""), closedNamespace,
		deployment("web", 3), shopWindow, balancer("default", "main", "web", "", 8001, ""))
	awaitPods(t, 2*time.Minute, n1, "web", 3, s.servers...)
	s.awaitSales(t, 80, 8001)

	t.Run("boot, policies and a starved process are no fault", s.noFault)
	t.Run("a holder that does not forward yields", s.holderYields)
	t.Run("the holder stays when all fail", s.allFail)
	t.Run("a holder that shuts out the LAN yields, also with only an Ingress", s.closedHolderYields)
	t.Run("a survivor without quorum tests only itself", s.survivorTestsItself)
}

func (s probedShop) noFault(t *testing.T) {
	starved := without(s.servers, s.awaitHolder(t, s.servers...))[0]
	for range 10 {
		must(t, starved.Signal(t.Context(), unix.SIGSTOP))
		time.Sleep(2500 * time.Millisecond) // longer than a round waits
		must(t, starved.Signal(t.Context(), unix.SIGCONT))
		time.Sleep(100 * time.Millisecond)
	}
	wantVerdict(t, starved, status.CanTrade, "")
	for _, n := range s.servers {
		if out := try(t, n, "atoll", "status"); strings.Contains(out, "not tested") || s.logged(t, probeFails) > 0 {
			t.Errorf("a probe has not run, or has failed:\n%s", out)
		}
		if rules := nft(t, n, "list chain inet atoll-policy hold-out"); !strings.Contains(rules, "drop") {
			t.Errorf("%s holds no unknown addresses: %s", n.Name(), rules)
		}
	}
}

func (s probedShop) holderYields(t *testing.T) {
	failing := s.awaitHolder(t, s.servers...)
	defer ownerRule(t, "forward", "ip daddr 10.42.0.0/16 drop", failing)()
	began, text := time.Now(), "pods on "+failing.Hostname()+" cannot reach Services"
	wantStatus(t, 30*time.Second, failing, text+": test packets")
	t.Logf("after %s:\n%s", time.Since(began).Round(time.Second), try(t, failing, "atoll", "status"))
	next := s.awaitHolder(t, without(s.servers, failing)...)
	s.awaitSales(t, 80, 8001)
	t.Logf("the till is served again after %s", time.Since(began).Round(time.Second))
	oneHolder(t, s.address, s.servers)
	wantVerdict(t, next, status.AtRisk, text)
}

func (s probedShop) allFail(t *testing.T) {
	holder := s.awaitHolder(t, s.servers...)
	wantVerdict(t, holder, status.CanTrade, "")
	defer ownerRule(t, "forward", "ip daddr 10.42.0.0/16 drop", s.servers...)()
	s.never(t, "asking for the leadership", func() { wantVerdict(t, holder, status.CannotTrade, "n1, n2 and n3 cannot reach Services") })
	must(t, answers(t.Context(), s.till, s.address))
}

// The node admits traffic between pods before an unconditional drop, so the probe's own packets pass here.
func (s probedShop) closedHolderYields(t *testing.T) {
	failing := s.awaitHolder(t, s.servers...)
	wantVerdict(t, failing, status.CanTrade, "")
	on(t, failing, "atoll", "kubectl", "delete", "service", "main")
	defer apply(t, failing, balancer("default", "main", "web", "", 8001, ""))
	defer ownerRule(t, "forward", "drop", failing)()
	next := s.awaitHolder(t, without(s.servers, failing)...)
	wantVerdict(t, next, status.AtRisk, "firewall on "+failing.Hostname())
	s.awaitSales(t, 80)
}

func (s probedShop) survivorTestsItself(t *testing.T) {
	survivor := s.awaitHolder(t, s.servers...)
	wantVerdict(t, survivor, status.CanTrade, "")
	s.never(t, probeFails, func() { must(t, s.lab.Kill(t.Context(), without(s.servers, survivor)...)) })
	defer ownerRule(t, "input", `iifname "veth*" udp dport 53 drop`, survivor)()
	wantStatus(t, time.Minute, survivor, "; pods on "+survivor.Hostname()+" cannot reach the cluster DNS")
	s.awaitSales(t, 80, 8001)
}
