// Package hostnet lists everything that a node needs from the host's network, and keeps it in place.
//
// List is the inventory. The Keeper wakes on the kernel's notifications and runs the entries' checks. Components with a
// reconcile loop of their own repair their entries themselves. Both report to the Ledger, which feeds the log, the
// Node's events, a metric and the status. DESIGN.md explains how damage is told from normal change.
package hostnet

// ID names an entry in events, logs and metrics.
type ID string

// The entries. List describes them.
const (
	ServiceTable    ID = "service-table"
	HostPortTable   ID = "hostport-table"
	MasqueradeTable ID = "masquerade-table"
	PolicyTable     ID = "policy-table"
	NetworksTable   ID = "networks-table"
	Firewall        ID = "firewall"
	LegacyFirewall  ID = "legacy-firewall"
	Forwarding      ID = "forwarding"
	Conntrack       ID = "conntrack"
	Loopback        ID = "loopback"
	Gateway         ID = "gateway"
	PodLinks        ID = "pod-links"
	ProbeLink       ID = "probe-link"
	NodeRoutes      ID = "node-routes"
	VXLAN           ID = "vxlan"
	WireGuard       ID = "wireguard"
	VirtualIP       ID = "virtual-ip"
	LANRoute        ID = "lan-route"
	ServiceRoute    ID = "service-route"
	FallbackLink    ID = "fallback-link"
	Uplinks         ID = "uplinks"
)

// Entry is a group of kernel objects that are repaired together. The texts are Markdown.
type Entry struct {
	ID                     ID
	Objects, Owner, Repair string
}

// List returns all entries. docs/reference/host-network.md repeats the list, and TestHostNetwork in tests/site fails
// for an entry that it does not damage.
func List() []Entry {
	const rewritten, set = "Rewritten", "Set again"
	return []Entry{
		{ServiceTable, "Table `ip kube-proxy`. Its twin in `ip6` carries no traffic", "kube-proxy", rewritten},
		{HostPortTable, "Table `ip cni_hostport`, while a pod has a hostPort", "CNI `portmap`", "Rewritten, except for other runtimes' rules"},
		{MasqueradeTable, "Table `inet atoll-masq`", "atoll", rewritten},
		{PolicyTable, "Table `inet atoll-policy`, while a NetworkPolicy applies", "atoll", rewritten},
		{NetworksTable, "Table `inet atoll-networks`", "atoll", rewritten},
		{Firewall, "The input, forward and output chains of all other tables", "The host", "[Accept rules, or a report](#host-firewalls)"},
		{LegacyFirewall, "The default verdicts of `INPUT` and `FORWARD` in legacy iptables", "The host", "[Accept rules, or a report](#host-firewalls)"},
		{Forwarding, "`net.ipv4.ip_forward`; `forwarding` of `default`, of the node's LAN interfaces and of the tunnel", "atoll", set},
		{Conntrack, "`nf_conntrack_tcp_timeout_established` and `_close_wait`", "kube-proxy", "Set again, unless `kube-proxy-arg` sets them"},
		{Loopback, "Link `lo` with 127.0.0.1", "The host", set},
		{Gateway, "The first address of the node's pod range, on `lo`", "atoll", set},
		{PodLinks, "Each pod's `veth` link with its MTU, address, route, `forwarding`, `arp_ignore` and, for hostPorts, `route_localnet`", "CNI `ptp`, `portmap`",
			"Set or created again. The pod restarts only if a deleted link cannot be created"},
		{ProbeLink, "Link `veth-atoll` of the node's packet test, with its address and route", "atoll", "Created again"},
		{NodeRoutes, "A route to each other node's pod range; through VXLAN also a neighbour and an FDB entry", "flannel", set},
		{VXLAN, "Link `flannel.1` with its MTU, MAC and address", "flannel", "Set or created again"},
		{WireGuard, "Link `flannel-wg` with its MTU, address, route, key, port and peers", "atoll", "Set or created again"},
		{VirtualIP, "The virtual IPs of all networks, on the server that holds them", "atoll", set},
		{LANRoute, "The route to the subnet of the node's address", "The host", "Set again while the address is there"},
		{ServiceRoute, "The route to the Service range, in the routing table `default`", "atoll", "Set again while the node's address is there"},
		{FallbackLink, "Link `atoll-standin` with the node's address, while no LAN provides one", "atoll", "Set or created again"},
		{Uplinks, "The LAN interfaces, their addresses and the default route", "The host", "Only reported: the address may be another machine's by now"},
	}
}
