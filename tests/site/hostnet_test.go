package site_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// touchedShop is a server whose host gets changed, an agent and a till.
type touchedShop struct {
	server, agent, till *lab.Node
	vip                 string
	podIP               map[string]string
}

func pinnedPod(name, node string, hostPort int) string {
	return fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata: {name: %[1]s, namespace: shop, labels: {app: %[1]s}}
spec:
  nodeName: %s
  terminationGracePeriodSeconds: 1
  containers: [{name: main, image: "registry.atoll.test/hello:1", ports: [{containerPort: 8080, hostPort: %d}]}]
`, name, node, hostPort)
}

func newTouchedShop(t *testing.T) touchedShop {
	l := lab.New(t, lab.Options{Binary: os.Getenv(envBinary), Nodes: 3, Servers: 1})
	base := &shop{lab: l, site: l.Site(1)}
	s := touchedShop{server: base.site.Node(1), agent: base.site.Node(2), till: base.site.Node(3), podIP: map[string]string{}}
	vip := s.server.Address().As4()
	s.vip = fmt.Sprintf("%d.%d.%d.200", vip[0], vip[1], vip[2])
	must(t, s.till.PowerOn(t.Context()))
	for _, n := range []*lab.Node{s.server, s.agent} {
		base.start(t, n)
		base.awaitReady(t, 180*time.Second, n)
	}
	apply(t, s.server, paymentShop{mainVIP: s.vip}.settings(""),
		"apiVersion: v1\nkind: Namespace\nmetadata: {name: shop, labels: {pod-security.kubernetes.io/enforce: privileged}}\n",
		pinnedPod("web", "n1", 7001), pinnedPod("near", "n1", 0), pinnedPod("closed", "n1", 0), pinnedPod("far", "n2", 0),
		balancer("shop", "web", "web", "", 8001, ""), balancer("shop", "far", "far", "", 8002, ""),
		"apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: closed, namespace: shop}\n"+
			"spec: {podSelector: {matchLabels: {app: closed}}}\n")
	for _, name := range []string{"web", "near", "closed", "far"} {
		wantField(t, s.server, "shop", "pod/"+name, "{.status.phase}", "Running")
		s.podIP[name] = s.kubectl(t, "get", "pod", name, "-o", "jsonpath={.status.podIP}")
	}
	eventually(t, 90*time.Second, "the shop's start", s.sells)
	return s
}

func (s touchedShop) kubectl(t *testing.T, args ...string) string {
	return on(t, s.server, append([]string{"atoll", "kubectl", "-n", "shop"}, args...)...)
}

func (s touchedShop) fromPod(ctx context.Context, path string) error {
	_, err := get(ctx, s.server, s.podIP["web"]+":8080"+path)
	return err
}

// podsWork checks the traffic inside the cluster.
func (s touchedShop) podsWork(ctx context.Context) error {
	dns := s.podIP["web"][:strings.LastIndex(s.podIP["web"], ".")] + ".1:53"
	for _, to := range []string{
		s.podIP["near"] + ":8080", dns, "far.shop.svc.cluster.local.:8002", "kubernetes.default.svc.cluster.local.:443",
	} {
		if err := s.fromPod(ctx, "/connect?to="+to); err != nil {
			return err
		}
	}
	return nil
}

// sells also checks the traffic from and to the LAN, and the NetworkPolicy.
func (s touchedShop) sells(ctx context.Context) error {
	for _, address := range []string{s.vip + ":8001", s.vip + ":8002", s.server.Address().String() + ":7001"} {
		if _, err := get(ctx, s.till, address); err != nil {
			return err
		}
	}
	if _, err := get(ctx, s.server, "127.0.0.1:7001"); err != nil {
		return err
	}
	// The till has no route to pods, so its refusal arrives only if the request was masqueraded.
	if err := s.fromPod(ctx, "/connect?to="+s.till.Address().String()+":9"); !strings.Contains(fmt.Sprint(err), "refused") {
		return fmt.Errorf("no refusal from the till: %w", err)
	}
	brief, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	if s.fromPod(brief, "/connect?to="+s.podIP["closed"]+":8080") == nil {
		return errors.New("the NetworkPolicy is not enforced")
	}
	return s.podsWork(ctx)
}

// besideNode returns a program of this machine in a node's network. Some of a node's processes are in those of pods.
func besideNode(t *testing.T, n *lab.Node, argv ...string) *exec.Cmd {
	want := strings.TrimSpace(on(t, n, "readlink", "/proc/self/ns/net"))
	pids, err := n.Processes()
	must(t, err)
	for _, pid := range pids {
		if have, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)); have == want {
			return inNetworkOf(t, pid, argv...)
		}
	}
	t.Fatalf("%s has no process", n.Name())
	return nil
}

// shell runs a script with this machine's tools in a node's network.
func (s touchedShop) shell(t *testing.T, n *lab.Node, script string) string {
	t.Helper()
	variables := fmt.Sprintf("web=%s far=%s vip=%s agent=%s\n", s.podIP["web"], s.podIP["far"], s.vip, s.agent.Address()) +
		`veth=$(ip route show $web | cut -d' ' -f3) conf=/proc/sys/net/ipv4/conf` + "\n"
	out, err := besideNode(t, n, "sh", "-ec", variables+script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// repairs returns the log's records about the entries that match a pattern.
func repairs(t *testing.T, n *lab.Node, entry string) []string {
	log, err := n.Logs()
	must(t, err)
	return regexp.MustCompile(`host network repaired.* entry=`+entry+` .*`).FindAllString(log, -1)
}

// damage runs a script, and waits for the record of the repair and then for works.
func (s touchedShop) damage(t *testing.T, n *lab.Node, entry, script string, works func(context.Context) error) {
	before := len(repairs(t, n, entry))
	s.shell(t, n, script)
	began := time.Now()
	eventually(t, 10*time.Second, "the repair after "+script, func(ctx context.Context) error {
		if len(repairs(t, n, entry)) == before {
			return errors.New("no repair is logged")
		}
		return works(ctx)
	})
	t.Logf("%.1f s: %s", time.Since(began).Seconds(), script)
}

// damages has scripts for each entry. An entry without any needs other conditions, and is covered as its comment says.
func damages() map[string][]string {
	table := func(name, chain string, more ...string) []string {
		return append(more, "nft delete table "+name, "nft insert rule "+name+" "+chain+" drop",
			"nft 'add chain "+name+" "+chain+" { policy drop; }'", "nft 'add table "+name+" { flags dormant; }'")
	}
	return map[string][]string{
		"service-table":    table("ip kube-proxy", "nat-prerouting", "nft flush ruleset", "nft flush map ip kube-proxy service-ips"),
		"hostport-table":   table("ip cni_hostport", "masquerading", "nft flush chain ip cni_hostport hostports"),
		"masquerade-table": table("inet atoll-masq", "postrouting"),
		"policy-table":     table("inet atoll-policy", "forward"),
		"networks-table":   table("inet atoll-networks", "forward"),
		"firewall":         {"iptables-nft -P FORWARD DROP", "iptables-nft -F FORWARD"},
		"legacy-firewall":  {"iptables-legacy -P FORWARD DROP", "iptables-legacy -F FORWARD"},
		"forwarding":       {"sysctl net.ipv4.ip_forward=0", "echo 0 >$conf/eth0/forwarding", "echo 0 >$conf/default/forwarding"},
		"conntrack": {
			"sysctl net.netfilter.nf_conntrack_tcp_timeout_established=60", "sysctl net.netfilter.nf_conntrack_tcp_timeout_close_wait=1",
		},
		"loopback": {"ip link set lo down", "ip addr del 127.0.0.1/8 dev lo"},
		"gateway":  {"ip addr del ${web%.*}.1/32 dev lo"},
		"pod-links": {
			"ip route del $web", "ip link set $veth down", "ip addr flush dev $veth", "ip link set $veth mtu 600",
			"echo 0 >$conf/$veth/forwarding", "echo 0 >$conf/$veth/route_localnet", "ip link del $veth",
		},
		"probe-link": {"ip link del veth-atoll", "ip addr flush dev veth-atoll"},
		"node-routes": {
			"ip route del ${far%.*}.0/24", "ip route replace blackhole ${far%.*}.0/24",
			"ip route add $agent via $agent", // from here on the server reaches the agent's pods through VXLAN
			"ip neigh del ${far%.*}.0 dev flannel.1", "bridge fdb del $(bridge fdb show dev flannel.1 | cut -d' ' -f1) dev flannel.1",
		},
		"vxlan": {
			"ip link del flannel.1", "ip link set flannel.1 down", "ip addr flush dev flannel.1",
			"ip link set flannel.1 mtu 600 address 02:00:00:00:00:01",
		},
		"virtual-ip":    {"ip addr del $vip/32 dev eth0"},
		"lan-route":     {"ip route del ${vip%.*}.0/24", "ip route flush table main"},
		"service-route": {"ip route flush table default"},
		"wireguard":     nil, // TestKernel of pkg/network/wireguard, in the VM
		"uplinks":       nil, // the last step
		"fallback-link": nil, // the last step
	}
}

// listedEntries reads the manual, which a test of pkg/network/hostnet keeps equal to the code's list.
func listedEntries(t *testing.T) (entries []string) {
	page, err := os.ReadFile("../../docs/reference/host-network.md")
	must(t, err)
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\|").FindAllStringSubmatch(string(page), -1) {
		if _, covered := damages()[row[1]]; !covered {
			t.Errorf("nothing damages %s", row[1])
		}
		entries = append(entries, row[1])
	}
	if len(entries) != len(damages()) {
		t.Fatalf("the list has %v, and the test %d entries", entries, len(damages()))
	}
	return entries
}

// installLegacyIPTables copies this machine's program, which a host with such rules has and a lab node lacks.
func installLegacyIPTables(t *testing.T, n *lab.Node) {
	const pack = `p=/usr/sbin/iptables-legacy x=/usr/lib/*/xtables
tar -ch $p $(ldd $p | grep -o '/[^ ]*') $x/libxt_comment.so $x/libxt_standard.so`
	archive, err := exec.CommandContext(t.Context(), "sh", "-c", pack).Output()
	must(t, err)
	_, err = n.ExecInput(t.Context(), archive, "tar", "-x", "-C", "/")
	must(t, err)
}

func TestHostNetwork(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.Firewalls)
	entries, s := listedEntries(t), newTouchedShop(t)
	installLegacyIPTables(t, s.server)
	t.Run("starts and pod churn are no damage", s.churn)
	for _, entry := range entries {
		for _, script := range damages()[entry] {
			t.Run(entry, func(t *testing.T) { s.damage(t, s.server, entry, script, s.sells) })
		}
	}
	t.Run("every repair is an event, and no pod has restarted", func(t *testing.T) {
		for entry, scripts := range damages() {
			if len(scripts) > 0 {
				wantField(t, s.server, "default", "events", "{.items[*].message}", entry+": repaired")
			}
		}
		wantField(t, s.server, "shop", "pods", "[{.items[*].status.containerStatuses[0].restartCount}]", "[0 0 0 0]")
		wantStatus(t, 30*time.Second, s.server, "OK: this node works")
	})
	t.Run("a hardened host starts pods", s.hardened)
	t.Run("a table that cannot be repaired is in the status", s.lockedTable)
	t.Run("a flush while atoll is stopped", func(t *testing.T) {
		must(t, s.server.Stop(within(t, time.Minute, "stop")))
		s.shell(t, s.server, "nft flush ruleset; ip route del $web")
		must(t, s.server.Start(within(t, time.Minute, "start")))
		eventually(t, 90*time.Second, "sales", s.sells)
	})
	t.Run("a lost address is reported, and the fallback link is kept", func(t *testing.T) {
		s.shell(t, s.agent, "ip addr flush dev eth0")
		wantStatus(t, 20*time.Second, s.agent, "no network interface has the address")
		hasLink := func(ctx context.Context) error {
			_, err := s.agent.Exec(ctx, "ip", "link", "show", "atoll-standin")
			return err
		}
		eventually(t, time.Minute, "the fallback link", hasLink)
		s.damage(t, s.agent, "fallback-link", "ip link del atoll-standin", hasLink)
	})
}

func (s touchedShop) churn(t *testing.T) {
	for range 3 {
		apply(t, s.server, pinnedPod("brief", "n1", 7002), pinnedPod("other", "n1", 7003), balancer("shop", "brief", "brief", "", 8003, ""))
		eventually(t, time.Minute, "the new hostPort", func(ctx context.Context) error {
			_, err := get(ctx, s.till, s.server.Address().String()+":7002")
			return err
		})
		s.kubectl(t, "delete", "pod/brief", "pod/other", "service/brief")
	}
	// On a busy machine the virtual IP does expire between two renewals.
	for _, record := range append(repairs(t, s.server, `\S+`), repairs(t, s.agent, `\S+`)...) {
		if !strings.Contains(record, "virtual-ip") {
			t.Error(record)
		}
	}
}

// hardened uses a new namespace, for which the API server's admission has to call the API server.
func (s touchedShop) hardened(t *testing.T) {
	s.shell(t, s.server, "sysctl -e net.ipv6.conf.all.disable_ipv6=1 net.ipv4.conf.all.arp_ignore=2 net.ipv4.conf.default.arp_ignore=2")
	s.kubectl(t, "create", "namespace", "late")
	wantField(t, s.server, "late", "serviceaccount/default", "{.metadata.name}", "default")
	apply(t, s.server, strings.Replace(pinnedPod("late", "n1", 0), "namespace: shop", "namespace: late", 1),
		balancer("late", "late", "late", "", 8004, ""))
	eventually(t, time.Minute, "the new pod", func(ctx context.Context) error {
		_, err := get(ctx, s.till, s.vip+":8004")
		return err
	})
	eventually(t, 10*time.Second, "sales", s.sells)
	wantStatus(t, 30*time.Second, s.server, "OK: this node works")
}

// lockedTable replaces kube-proxy's table by one that only the creating process may change.
func (s touchedShop) lockedTable(t *testing.T) {
	holder := besideNode(t, s.server, "nft", "-i")
	commands, err := holder.StdinPipe()
	must(t, err)
	must(t, holder.Start())
	_, err = fmt.Fprintln(commands, "delete table ip kube-proxy; add table ip kube-proxy { flags owner; }")
	must(t, err)
	wantStatus(t, 10*time.Second, s.server, "not repaired (service-table)")
	if text := try(t, s.server, "atoll", "status"); strings.HasPrefix(text, "OK: ") || s.sells(t.Context()) == nil {
		t.Errorf("the shop sells, or says so:\n%s", text)
	}
	must(t, errors.Join(commands.Close(), holder.Wait()))
	eventually(t, 10*time.Second, "sales", s.sells)
	wantStatus(t, 30*time.Second, s.server, "OK: this node works")
}
