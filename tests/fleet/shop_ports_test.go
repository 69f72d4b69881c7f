package fleet_test

import (
	"net/netip"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/ports"
)

// shopListeners makes nodes open the ports that a plain shop does not use: those of a Gateway whose port the Ingresses
// have, and of an imported Service.
const shopListeners = `apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: second, annotations: {fleet.atoll.dev/health: "off"}}
spec: {gatewayClassName: atoll, listeners: [{name: http, protocol: HTTP, port: 80}]}
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata: {name: stock, annotations: {atoll.dev/import-from-sites: warehouse}}
spec: {type: ClusterSetIP, ports: [{name: sql, port: 5432}]}
`

// compareSockets requires a row of the table of ports for each listening socket, and a socket for each row.
func (s *shop) compareSockets() {
	s.hubSays(`listeners +healthy`, "fleet", "site", "show", shopName)
	s.inShopNamespace("wait", "gateway/second", "--for", "jsonpath={.status.addresses[0].value}", "--timeout", "1m")
	table, seen := ports.Table(config.Default().HTTPSPort), map[ports.Port]bool{}
	plain := strings.NewReplacer("*", "0.0.0.0", "%eth0", "") // discovery is bound to the LAN's interface
	for _, n := range s.nodes {
		pid, err := n.FindProcess("atoll-ingress")
		noError(s.t, err)
		out, err := exec.CommandContext(s.t.Context(), "nsenter", "--net", "--target", strconv.Itoa(pid),
			"ss", "--no-header", "--listening", "--tcp", "--udp", "--numeric", "--processes").Output()
		noError(s.t, err)
		random := map[ports.Port]bool{}
		for line := range strings.Lines(string(out)) {
			fields := strings.Fields(line)
			socket, _ := netip.ParseAddrPort(plain.Replace(fields[4])) // the zero value has no row
			i := slices.IndexFunc(table, func(p ports.Port) bool { return p.Protocol == fields[0] && covers(p, socket, n.Address()) })
			if i < 0 || random[table[i]] { // in this shop, a row for a random port explains one socket
				s.t.Errorf("pkg/network/ports lacks a socket of %s: %s", n.Name(), line)
				continue
			}
			seen[table[i]], random[table[i]] = true, table[i].First == 0
		}
	}
	for _, p := range table {
		if !seen[p] && p.First != 51820 && p.First != 10270 { // this shop has neither WireGuard nor encrypted disks
			s.t.Errorf("pkg/network/ports lists %s (%s), on which no node listens", p, p.Purpose)
		}
	}
}

func covers(p ports.Port, socket netip.AddrPort, node netip.Addr) bool {
	const firstEphemeral = 32768
	addr, port := socket.Addr(), int(socket.Port())
	at := map[ports.Address]bool{
		ports.All: addr.IsUnspecified(), ports.Loopback: addr.IsLoopback(),
		ports.NodeIP: addr == node, ports.PodNetwork: config.Default().ClusterCIDR.Contains(addr),
	}
	return at[p.Address] && ((p.First <= port && port <= p.Last) || (p.First == 0 && port >= firstEphemeral))
}
