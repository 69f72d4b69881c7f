package vm_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// sellingApp takes a name, a node and a Service type.
const sellingApp = `
---
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, labels: {app: %[1]s}}
spec:
  nodeName: %[2]s
  containers: [{name: hello, image: ` + images.Hello + `}]
---
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec: {type: %[3]s, selector: {app: %[1]s}, ports: [{port: 8080}]}
`

const (
	hasLease = "ip -4 addr show eth0 | grep '/24 .*dynamic' && ip route show default | grep dhcp"
	// NetworkManager stops renewing the lease of an interface that it regards as "connected (externally)".
	managerHasLease  = hasLease + " && nmcli -t -f DEVICE,STATE device | grep -x eth0:connected"
	networkdHasLease = hasLease + " && networkctl list eth0 | grep 'routable *configured'"

	// pullCable is the action of a step that takes the carrier away until NetworkManager has given up the lease.
	pullCable = "while ip -4 addr show eth0 | grep -q /24; do sleep 1; done; sleep 2"

	networkState = `ip -br addr; ip route; nmcli device; networkctl list; atoll status
journalctl --since -90s -n 80 -u 'atoll*' -u NetworkManager -u systemd-networkd`
)

// managerStep is an administrator's action, and a script that succeeds once the host's own network is back.
type managerStep struct{ name, action, settled string }

func managerSteps() []managerStep {
	match := func(what string) string {
		return `printf '[Match]\n` + what + `\n[Network]\nDHCP=ipv4\nIPv6AcceptRA=no\n[DHCPv4]\nClientIdentifier=mac\n' ` +
			">/etc/systemd/network/lan.network; "
	}
	const restartNetworkd = "systemctl restart systemd-networkd"
	return []managerStep{
		{"NetworkManager restarts", "systemctl restart NetworkManager", managerHasLease},
		{"NetworkManager reconnects", "nmcli networking off; sleep 2; nmcli networking on", managerHasLease},
		{"the switch reboots under NetworkManager", pullCable, managerHasLease},
		{"NetworkManager restarts without a lease", "systemctl stop NetworkManager; ip -4 addr flush eth0; " +
			"rm -r /run/NetworkManager/devices/*; sleep 3; systemctl start NetworkManager", managerHasLease},
		{"networkd takes over", "systemctl stop NetworkManager; " + match("Name=eth0") + restartNetworkd, networkdHasLease},
		{"networkd restarts", restartNetworkd, networkdHasLease},
		{"networkd reconfigures", "networkctl reconfigure eth0", networkdHasLease},
		// This common rule also matches the interfaces of pods and of the overlay.
		{"networkd claims every Ethernet interface", match("Type=ether") + restartNetworkd, networkdHasLease},
		{"networkd restarts with that claim", restartNetworkd, networkdHasLease},
	}
}

// TestNetworkManagers disturbs Debian's NetworkManager and systemd-networkd on an agent that has its address from DHCP.
// Each sale crosses that address, a pod on the agent, cluster DNS, a Service and a pod on another node.
func TestNetworkManagers(t *testing.T) {
	tier.Soak(t, 15*time.Minute, tier.VM)
	l := lab.New(t, lab.Options{Nodes: 3, Servers: 1})
	monitor, server := filepath.Join(t.TempDir(), "monitor"), l.Site(1).Node(1)
	must(t, server.Start(t.Context()))
	agent := startWithNetworkManager(t, l, 2, monitor)
	defer logWarnings(t, agent)
	install(t, agent, l.Site(1).Node(2), "")
	awaitOn(t, server, 5*time.Minute, deployShop("n2", "n1"), "")
	disturbManagers(t, agent, monitor, l.Site(1).Node(3), l.Site(1).Node(2).Address())
}

// TestNetworkManagersWithVirtualIP does the same to a server. An emulated server starts only on an idle host.
func TestNetworkManagersWithVirtualIP(t *testing.T) {
	tier.Soak(t, 20*time.Minute, tier.VM)
	l := lab.New(t, lab.Options{Nodes: 3, Servers: 1})
	monitor, till := filepath.Join(t.TempDir(), "monitor"), l.Site(1).Node(3)
	server, vip := startWithNetworkManager(t, l, 1, monitor), till.Address().Next()
	defer logWarnings(t, server)
	install(t, server, l.Site(1).Node(1), "--disable metrics-server --vip "+vip.String())
	// Polling with kubectl would take the emulated processor from the starting server.
	expect(t, server, "timeout 600 journalctl -fu atoll -n all | grep -m1 'component ready.*name=kubelet'", "")
	must(t, l.Site(1).Node(2).Start(t.Context()))
	expect(t, server, deployShop("n1", "n2"), "")
	disturbManagers(t, server, monitor, till, vip)
}

// logWarnings must be deferred, because the machine ends with the test's context, before any cleanup.
func logWarnings(t *testing.T, g *vm.Guest) {
	if t.Failed() {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		t.Log(g.Exec(ctx, "journalctl -u 'atoll*' -o cat | grep -v level=INFO | tail -n 60"))
	}
}

// install gives the machine the role and arguments of the lab node that the machine replaces.
func install(t *testing.T, g *vm.Guest, replaced *lab.Node, flags string) {
	config, err := replaced.Configured()
	must(t, err)
	expect(t, g, fmt.Sprintf("INSTALL_ATOLL_SKIP_DOWNLOAD=true INSTALL_ATOLL_BIN_DIR=/usr/bin INSTALL_ATOLL_WAIT=900 "+
		"sh /opt/install.sh %s %s %s", config.Role, flags, strings.Join(config.Args, " ")), "")
}

// deployShop returns a script that fails until both nodes exist, because the pods of an unknown node are deleted.
func deployShop(posNode, ledgerNode string) string {
	return "atoll kubectl get node n1 n2 && atoll kubectl apply --validate=false -f - <<END" +
		fmt.Sprintf(sellingApp, "pos", posNode, "LoadBalancer") + fmt.Sprintf(sellingApp, "ledger", ledgerNode, "ClusterIP") + "END"
}

func disturbManagers(t *testing.T, g *vm.Guest, monitor string, till *lab.Node, shop netip.Addr) {
	must(t, till.PowerOn(t.Context()))
	awaitSales(t, till, shop, 5*time.Minute)
	const processes = "systemctl show --value -p MainPID atoll atoll-agent; pidof hello"
	for _, step := range managerSteps() {
		passed := t.Run(step.name, func(t *testing.T) {
			before := expect(t, g, processes, "")
			step.run(t, g, monitor)
			awaitSales(t, till, shop, 30*time.Second)
			t.Log(expect(t, g, "atoll status", "OK"))
			after := expect(t, g, processes, "")
			if after != before {
				t.Errorf("atoll and the pod had the PIDs %q and now have %q", before, after)
			}
		})
		if !passed {
			t.Log(expect(t, g, networkState, ""))
		}
	}
}

func (s managerStep) run(t *testing.T, g *vm.Guest, monitor string) {
	if s.action == pullCable {
		_, err := vm.Monitor(t.Context(), monitor, "set_link eth0 off")
		must(t, err)
	}
	expect(t, g, s.action, "")
	_, err := vm.Monitor(t.Context(), monitor, "set_link eth0 on")
	must(t, err)
	out, err := g.Exec(t.Context(), "for i in $(seq 30); do "+s.settled+" && exit; sleep 1; done; exit 1")
	if err != nil {
		t.Fatalf("the host's network did not come back: %v\n%s", err, out)
	}
}

// startWithNetworkManager boots a machine in the place of a lab node, and serves DHCP to the machine.
func startWithNetworkManager(t *testing.T, l *lab.Lab, node int, monitor string) *vm.Guest {
	h, root := prepare(t)
	m := helloMachine(t, l, root, node)
	debian, err := vm.DebianWith(t.Context(), filepath.Join(root, "out", "vm"), "network-manager")
	must(t, err)
	m.Root, m.Files["/opt/install.sh"] = debian, filepath.Join(root, "scripts", "install.sh")
	m.Monitor = monitor
	for _, masked := range []string{"network/eth0.network", "system/systemd-networkd-wait-online.service"} {
		m.Files["/etc/systemd/"+masked] = os.DevNull
	}
	file := filepath.Join(t.TempDir(), "udhcpd")
	must(t, os.WriteFile(file, fmt.Appendf(nil, "interface lan\nstart %s\nend %[1]s\nlease_file %s.leases\npidfile %[2]s.pid\n"+
		"opt subnet 255.255.255.0\nopt router %s\nopt dns %[3]s\n",
		m.NIC.Address, file, netip.PrefixFrom(m.NIC.Address, 24).Masked().Addr().Next()), 0o600))
	dhcp := exec.CommandContext(t.Context(), "nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", m.NIC.RouterPID), h.Busybox, "udhcpd", "-f", file)
	dhcp.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a test that times out runs no cleanup
	must(t, dhcp.Start())
	t.Cleanup(func() { _ = dhcp.Wait() }) // killed by the context
	g := start(t, h, m)
	expect(t, g, managerHasLease, "")
	return g
}

// awaitSales waits for an unbroken run of sales, because a manager goes on changing interfaces after its restart.
func awaitSales(t *testing.T, till *lab.Node, shop netip.Addr, limit time.Duration) {
	t.Helper()
	var outage time.Duration
	for began, sold := time.Now(), 0; sold < 10; time.Sleep(500 * time.Millisecond) {
		sold++
		err := sell(t.Context(), till, shop)
		if err != nil {
			sold, outage = 0, time.Since(began)
		}
		if outage > limit {
			t.Fatalf("sales still fail after %s: %v", limit, err)
		}
	}
	t.Logf("sales failed for %.1f s", outage.Seconds())
}

func sell(ctx context.Context, till *lab.Node, shop netip.Addr) error {
	client := http.Client{Transport: &http.Transport{DialContext: till.Dial, DisableKeepAlives: true}, Timeout: 3 * time.Second}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:8080/connect?to=ledger:8080", shop), nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err == nil && string(body) != "ok\n" {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}
