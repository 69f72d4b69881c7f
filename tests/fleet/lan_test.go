package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	lanFleet    = "fleet: 1\nteams: {pos: {namespaces: [pos], hosts: [pos.example], ports: [8101]%s}}\n"
	lanSettings = "{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll}, spec: {routeToPodsFrom: [%s]}}\n"
	// lanInternet is an address of the site's router that is in no private range.
	lanInternet = "203.0.113.7"
)

// lanShop is a server and an agent. The router stands for the printer, the internet and every device on the LAN.
type lanShop struct {
	t             *testing.T
	server, agent *lab.Node
	router        int
}

func (s lanShop) on(n *lab.Node, argv ...string) string {
	s.t.Helper()
	out, err := n.Exec(s.t.Context(), argv...)
	noError(s.t, err)
	return strings.TrimSpace(out)
}

func (s lanShop) run(pid int, script string) string {
	s.t.Helper()
	argv := append(inNetworkOf(pid), "sh", "-ec", script)
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		s.t.Errorf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func (s lanShop) host(last byte) string {
	a := s.server.Address().As4()
	a[3] = last
	return netip.AddrFrom4(a).String()
}

func placed(n *lab.Node, pod string) string {
	return strings.Replace(pod, "spec:\n", "spec:\n  nodeSelector: {kubernetes.io/hostname: "+n.Hostname()+"}\n", 1)
}

func (s lanShop) deploy(objects string) {
	s.t.Helper()
	eventually(s.t, time.Minute, "the pods", func() error {
		_, err := s.server.ExecInput(s.t.Context(), []byte(objects), "atoll", "kubectl", "apply", "-f", "-")
		return err
	})
	s.on(s.server, "atoll", "kubectl", "wait", "pod", "--all", "-A", "--for=condition=Ready", "--timeout=2m")
}

func (s lanShop) fromLAN(to string, within time.Duration) error {
	conn, err := netnstest.Open(netnstest.Of(s.router), (&net.Dialer{Timeout: within}).Dial, "tcp", to)
	if err != nil {
		return err
	}
	return conn.Close()
}

// expect tries each "lan ADDRESS" and "NAMESPACE ADDRESS". A leading ! means that the connection must time out.
func (s lanShop) expect(when string, paths ...string) {
	s.t.Helper()
	ctx, cancel := lab.Deadline(s.t.Context(), time.Minute, when)
	defer cancel()
	var wg sync.WaitGroup
	for _, path := range paths {
		wg.Go(func() {
			way, closed := strings.CutPrefix(path, "!")
			from, to, _ := strings.Cut(way, " ")
			err := lab.Poll(ctx, func(ctx context.Context) (err error) {
				if from == "lan" {
					err = s.fromLAN(to, 3*time.Second)
				} else {
					_, err = s.server.Exec(ctx, "atoll", "kubectl", "exec", "-n", from, "tool", "--", "tool", "tcp", to, "3s")
				}
				switch {
				case closed && err == nil:
					return errors.New("it answers")
				case closed && strings.Contains(err.Error(), to+": i/o timeout"):
					return nil
				}
				return err
			})
			if err != nil {
				s.t.Errorf("%s: %s: %v", when, path, err)
			}
		})
	}
	wg.Wait()
}

func (s lanShop) switchTo(binary string, n *lab.Node) {
	s.t.Helper()
	noError(s.t, n.Stop(s.t.Context()))
	noError(s.t, n.SetBinary(binary))
	powerOn(s.t.Context(), s.t, n)
}

// A shop whose team prints goes from 0.6 to this version and back, while a till connects to the team's port.
func TestTheLANIsClosedByAnUpgrade(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.SixthRelease)
	old := releases.V06.Binary(t)
	l := lab.New(t, lab.Options{Binary: old, Nodes: 2})
	h := hubInLab(t, l)
	h.start()
	s := lanShop{t, l.Site(1).Node(1), l.Site(1).Node(2), checktest.Must(l.Site(1).RouterPID())}
	printer, vip, server, agent := s.host(1), s.host(200), s.server.Address().String(), s.agent.Address().String()
	token := h.atoll("fleet", "token", "create", "--site", reconciledName, "--servers", "0")
	noError(t, s.server.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--vip", vip, "--hub", h.url(), "--hub-token", token) }))
	powerOn(t.Context(), t, s.server, s.agent)
	s.run(s.router, "ip addr add "+lanInternet+"/32 dev lo; ip route add 10.42.0.0/15 via "+server)
	for _, port := range []string{":9100", ":631"} {
		defer checktest.Must(netnstest.Open(netnstest.Of(s.router), net.Listen, "tcp", port)).Close()
	}
	w := newWorktree(h, "ann")
	w.commit("a team", map[string]string{"fleet.yaml": fmt.Sprintf(lanFleet, "")})
	awaitActive(h, w.push(), 1)
	s.deploy(placed(s.agent, fmt.Sprintf(isolatedPod, "web", "pos", "hello", "")) + placed(s.agent, fmt.Sprintf(isolatedPod, "tool", "pos", "tool", "")) +
		placed(s.server, fmt.Sprintf(isolatedPod, "tool", "default", "tool", "")) + fmt.Sprintf(isolatedService, "pos", "LoadBalancer", 8101) +
		fmt.Sprintf(isolatedIngress, "pos", 8101))
	field := func(object, path string) string {
		return s.on(s.server, "atoll", "kubectl", "-n", "pos", "get", object, "-o", "jsonpath={"+path+"}")
	}
	pod, service, nodePort := field("pod/web", ".status.podIP")+":8080", field("service/web", ".spec.clusterIP")+":8101", field("service/web", ".spec.ports[0].nodePort")
	always := []string{
		"lan " + vip + ":8101", "lan " + server + ":" + nodePort, "lan " + vip + ":80", "default " + pod, "default " + printer + ":631",
		"pos " + printer + ":9100", "pos " + lanInternet + ":631", "pos kubernetes.default:443", "pos " + vip + ":80", "pos " + vip + ":8101",
		"pos " + server + ":" + nodePort,
	}
	unpublished := []string{"lan " + pod, "lan " + service, "lan 10.43.0.1:443", "lan 10.43.0.10:53"}
	private := []string{"pos " + printer + ":631", "pos " + server + ":10250", "pos " + agent + ":10250"}
	not := func(paths []string) (closed []string) {
		for _, path := range paths {
			closed = append(closed, "!"+path)
		}
		return closed
	}
	s.expect("on 0.6", slices.Concat(always, unpublished, private)...)

	selling, stop := context.WithCancel(t.Context())
	var till sync.WaitGroup
	defer till.Wait()
	defer stop()
	till.Go(func() {
		sales := 0
		for range loop.Every(selling, 100*time.Millisecond) {
			if err := s.fromLAN(server+":8101", 10*time.Second); err != nil {
				t.Errorf("the till: %v", err)
			}
			sales++
		}
		t.Logf("the till has connected %d times", sales)
	})

	w.git("commit", "--allow-empty", "-qm", "nothing")
	if plan, _ := w.try("push", "-o", "plan", "hub", "main"); !strings.Contains(plan, "teams.pos: the team's pods lose the LAN") {
		t.Errorf("the plan of the unchanged repository:\n%s", plan)
	}
	w.commit("the printer", map[string]string{"fleet.yaml": fmt.Sprintf(lanFleet, `, lan: ["any:9100"]`)})
	awaitActive(h, w.push(), 1)
	s.switchTo(binary(t), s.server)
	s.expect("in a mixed site", slices.Concat(always, unpublished)...)
	s.switchTo(binary(t), s.agent)
	s.expect("after the upgrade", slices.Concat(always, not(unpublished), not(private))...)

	for n, want := range map[*lab.Node]string{s.server: "dropped connections from " + printer, s.agent: "teams.pos.lan"} {
		eventually(t, 2*time.Minute, "the drops of "+n.Name(), func() error {
			status, _ := n.Exec(t.Context(), "atoll", "status")
			if site := h.atoll("fleet", "site", "show", reconciledName); !strings.Contains(status, want) || !strings.Contains(site, want) {
				return fmt.Errorf("the node says:\n%s\nthe hub says:\n%s", status, site)
			}
			return nil
		})
	}
	t.Log(h.atoll("fleet", "site", "show", reconciledName))
	for _, n := range []*lab.Node{s.server, s.agent} { // an administrator may save the rules with the host's nft, and load them again
		s.run(checktest.Must(n.Processes())[0], `for t in $(nft list tables inet | cut -d' ' -f3); do nft list table inet $t | unshare -n nft -f -; done`)
	}

	s.on(s.server, "ip", "route", "add", agent, "via", agent)
	s.on(s.agent, "ip", "route", "add", server, "via", server)
	eventually(t, time.Minute, "the routes through VXLAN", func() error {
		if routes := s.on(s.server, "ip", "route"); !strings.Contains(routes, "flannel.1") || !strings.Contains(s.on(s.agent, "ip", "route"), "flannel.1") {
			return errors.New(routes)
		}
		return nil
	})
	s.expect("as if in two subnets", slices.Concat(always, not(unpublished))...)

	w.commit("open both", map[string]string{
		"fleet.yaml": fmt.Sprintf(lanFleet, ", lan: [any]"), "settings/app.yaml": "", "settings/all.yaml": fmt.Sprintf(lanSettings, printer),
	})
	awaitActive(h, w.push(), 1)
	opened := slices.Concat(always, private, unpublished[1:]) // the agent would answer for its pod past the server's tunnel
	s.expect("with the settings", opened...)
	eventually(t, 2*time.Minute, "the end of the notes", func() error {
		if site := h.atoll("fleet", "site", "show", reconciledName); strings.Contains(site, "dropped") {
			return errors.New(site)
		}
		return nil
	})
	w.commit("close both", map[string]string{"fleet.yaml": fmt.Sprintf(lanFleet, `, lan: ["any:9100"]`), "settings/all.yaml": fmt.Sprintf(lanSettings, "")})
	awaitActive(h, w.push(), 1)
	s.expect("without the settings", slices.Concat(always, not(unpublished), not(private))...)

	s.switchTo(old, s.agent)
	s.switchTo(old, s.server)
	s.expect("back on 0.6", opened...)
	for _, n := range []*lab.Node{s.server, s.agent} {
		if rules := s.run(checktest.Must(n.Processes())[0], "nft list ruleset inet"); strings.Contains(rules, "@dropped") {
			t.Errorf("%s has kept rules:\n%s", n.Name(), rules)
		}
	}
}

// The agent forwards the LAN's connections to a pod on the server, which must admit whatever address they come from.
func TestANodeReachesPodsFromANewAddress(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2})
	s := lanShop{t, l.Site(1).Node(1), l.Site(1).Node(2), checktest.Must(l.Site(1).RouterPID())}
	powerOn(t.Context(), t, s.server)
	s.deploy(placed(s.server, fmt.Sprintf(isolatedPod, "web", "default", "hello", "")) + fmt.Sprintf(isolatedService, "default", "LoadBalancer", 8101))
	closed := "!lan " + s.on(s.server, "atoll", "kubectl", "get", "pod", "web", "-o", "jsonpath={.status.podIP}") + ":8080"
	s.run(s.router, "ip route add 10.42.0.0/16 via "+s.server.Address().String())
	s.expect("with one node", closed)

	powerOn(t.Context(), t, s.agent)
	s.expect("after the join", closed, "lan "+s.agent.Address().String()+":8101")
	readdress := func(addresses ...string) {
		script := "ip addr flush dev eth0"
		for _, a := range addresses {
			script += "; ip addr add " + a + "/24 dev eth0"
		}
		s.on(s.agent, "sh", "-ec", script+"; ip route replace default via "+s.host(1))
	}
	readdress(s.host(101))
	s.expect("with a new node IP", closed, "lan "+s.host(101)+":8101")
	readdress(s.host(102), s.host(101))
	s.expect("with another address before the node IP", closed, "lan "+s.host(101)+":8101")
	t.Log(s.on(s.server, "atoll", "kubectl", "get", "node", s.agent.Hostname(), "-o", `jsonpath={.status.addresses} {.metadata.annotations.atoll\.dev/addresses}`))
}
