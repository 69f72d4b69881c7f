// Package ports lists every port on which a node listens.
//
// The firewall commands of `atoll check-config` and the tables in docs/reference/ports-and-files.md and SECURITY.md are
// generated from this list. TestShopBackOffice in tests/fleet compares it with the sockets of real nodes.
package ports

import (
	"fmt"
	"strconv"

	"github.com/atollhq/atoll/pkg/config"
)

// Address is where a port is bound.
type Address string

// The addresses of ports.
const (
	All        Address = "All"
	NodeIP     Address = "Node IP"
	PodNetwork Address = "Pod network" // the node's own address in its pod range
	Loopback   Address = "Loopback"
)

// Clients says who needs to reach a port.
type Clients string

// The clients of ports.
const (
	LAN          Clients = "LAN"
	Nodes        Clients = "Nodes"
	Pods         Clients = "Pods"
	PodsAndNodes Clients = "Pods and nodes"
	Local        Clients = "This node"
)

// Port is a port or a range of ports.
type Port struct {
	Protocol    string // "tcp" or "udp"
	First, Last int    // both zero if the kernel chooses
	Address     Address
	Clients     Clients
	Purpose     string // Markdown; links start at the repository's root
	Protection  string // what keeps other clients out; empty for loopback
}

// String returns a text such as "6443/tcp".
func (p Port) String() string {
	number := strconv.Itoa(p.First)
	if p.First == 0 {
		number = "Random"
	} else if p.Last != p.First {
		number = fmt.Sprintf("%d-%d", p.First, p.Last)
	}
	return number + "/" + p.Protocol
}

// Table returns the ports of a server with every feature on. api is the value of --https-listen-port.
func Table(api int) []Port {
	tcp := func(n int, address Address, clients Clients, purpose, protection string) Port {
		return Port{"tcp", n, n, address, clients, purpose, protection}
	}
	udp := func(n int, address Address, clients Clients, purpose, protection string) Port {
		return Port{"udp", n, n, address, clients, purpose, protection}
	}
	local := func(n int, purpose string) Port { return tcp(n, Loopback, Local, purpose, "") }
	const (
		ingress = "[Ingress](docs/site/ingress.md), while the site has one"
		routes  = "What the route asks for"
		dns     = "Source address"
	)
	return []Port{
		tcp(80, All, LAN, ingress, routes),
		tcp(443, All, LAN, ingress, routes),
		tcp(api, All, LAN, "Kubernetes API, joining, datastore replication and the [status page](docs/site/status-page.md); servers only",
			"TLS with a certificate or token, except for the status page"),
		udp(6443, All, Nodes, "Discovery by multicast, broadcast and probes of the subnet", "Joining needs a token"),
		udp(8472, All, Nodes, "VXLAN for pod traffic to nodes in other subnets", "Source address"),
		udp(51820, All, Nodes, "[WireGuard](docs/site/networking.md#encrypt-pod-traffic) in place of VXLAN, if turned on", "The nodes' keys"),
		udp(10270, All, Nodes, "Unlocking encrypted disks, in mode `peers` and while locked", "Signed requests of the site's nodes"),
		tcp(10250, All, PodsAndNodes, "kubelet", "TLS with a certificate or token"),
		tcp(10269, NodeIP, Nodes, "[Replicated volumes](docs/site/replicated-volumes.md), on servers that hold a copy", "Mutual TLS"),
		{"tcp", 10400, 10599, All, Pods, "Gateways and Ingresses whose own ports are taken, behind a cluster IP", routes},

		udp(53, PodNetwork, PodsAndNodes, "Cluster DNS", dns),
		tcp(53, PodNetwork, PodsAndNodes, "Cluster DNS", dns),
		tcp(10267, PodNetwork, Nodes, "Which pods are ready, for [routing without quorum](docs/concepts/failure-behaviour.md#traffic-without-quorum)",
			"Source address"),
		tcp(10268, PodNetwork, Nodes, "[Images](docs/site/images.md), [diagnoses](docs/site/diagnose.md) of agents and [telemetry](docs/fleet/telemetry.md)",
			"Mutual TLS"),
		tcp(0, PodNetwork, PodsAndNodes, "[Imported Services](docs/fleet/services-between-sites.md), on the server that is connected to the hub",
			"Source address"),

		local(config.ProxyPort(api), "Forwards local clients to a healthy API server"),
		local(10248, "kubelet's health"),
		local(10249, "kube-proxy's metrics"),
		local(10256, "kube-proxy's health"),
		local(10257, "Controller manager"),
		local(10259, "Scheduler"),
		local(10261, "Metrics API"),
		local(0, "containerd's streams for exec, attach and port-forward"),
	}
}
