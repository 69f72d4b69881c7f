// Package peers carries HTTP calls between the nodes of a site. A feature registers a handler with Network.Handle,
// usually for Servers, and calls it on another node with Routes.Client.
//
// On the LAN, servers listen on the API port. Both ends prove a key and the site token (pkg/formation), so calls need
// neither the pod network nor a correct clock. In the pod network, every node listens on Port, with mutual TLS.
package peers

import (
	"context"
	"net/http"
	"net/netip"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/status"
)

// Port is the TCP port in the pod network.
const Port = 10268

// Callers says which nodes may call a handler, and over which transport.
type Callers int

// The sets of callers.
const (
	LANMembers Callers = 1 << iota // members of the datastore
	LANNodes                       // any holder of the site token, even before it joins
	PodServers                     // servers
	PodNodes                       // servers and agents

	Servers = LANMembers | PodServers // what Routes.Client needs to reach every node
)

// Config is what a Network needs. The files are read for each connection, because they are renewed while the node runs.
type Config struct {
	Name   func() string // of this node, which chooses it during the start
	Port   uint16        // Port, except in tests
	CAFile string        // the site's client CA
	// NodeFile holds the certificate and key that every node has. Its common name is NodePrefix and the node's name,
	// and its organization NodeGroup.
	NodeFile, NodePrefix, NodeGroup string
	// ServerFile holds a certificate and key that only servers have, with the common name ServerUser.
	ServerFile, ServerUser string
	// Members returns the datastore's members, or nothing while the datastore does not run or is external.
	Members func(context.Context) []status.Server
}

// LAN is a server's transport on the API port. formation.Box implements it.
type LAN interface {
	Handle(pattern string, membersOnly bool, handler http.Handler)
	Transfers() *http.Client
}

// Network is one node's end of both transports.
type Network struct {
	cfg                   Config
	lanRoutes             []func(LAN)
	podRoutes             http.ServeMux
	lan, asNode, asServer *http.Client
	nodes                 atomic.Pointer[func() []*corev1.Node]
}

// New returns a network that knows no node yet.
func New(cfg Config) *Network {
	n := &Network{cfg: cfg}
	n.asNode, n.asServer = n.podHTTP(cfg.NodeFile), n.podHTTP(cfg.ServerFile)
	return n
}

// Handle registers a handler under a pattern of http.ServeMux. Handlers for the LAN must be registered before UseLAN,
// even if their feature starts later: callers take a 404 for an older release.
func (n *Network) Handle(pattern string, callers Callers, handler http.Handler) {
	if callers&(LANMembers|LANNodes) != 0 {
		if n.lan != nil {
			panic("peers: " + pattern + " is registered after UseLAN")
		}
		n.lanRoutes = append(n.lanRoutes, func(lan LAN) { lan.Handle(pattern, callers&LANNodes == 0, handler) })
	}
	if callers&(PodServers|PodNodes) != 0 {
		n.podRoutes.Handle(pattern, n.authorize(callers, handler))
	}
}

// UseLAN passes the handlers to a server's transport. Call it before any component runs.
func (n *Network) UseLAN(lan LAN) {
	for _, register := range n.lanRoutes {
		register(lan)
	}
	n.lan = lan.Transfers()
}

// UseNodes sets the source of Node objects: an informer's cache, which starts late and outlasts the API.
func (n *Network) UseNodes(list func() []*corev1.Node) { n.nodes.Store(&list) }

// Self returns this node's name.
func (n *Network) Self() string { return n.cfg.Name() }

// Nodes returns the site's nodes, or nothing before UseNodes.
func (n *Network) Nodes() []*corev1.Node {
	if list := n.nodes.Load(); list != nil {
		return (*list)()
	}
	return nil
}

// Node returns the named node, or nil.
func (n *Network) Node(name string) *corev1.Node {
	for _, node := range n.Nodes() {
		if node.Name == name {
			return node
		}
	}
	return nil
}

// Address returns a node's address in the pod network. It is invalid for nil, and until the node has a pod range.
func Address(node *corev1.Node) netip.Addr {
	if node != nil {
		if cidr, err := netip.ParsePrefix(node.Spec.PodCIDR); err == nil {
			return cidr.Masked().Addr().Next()
		}
	}
	return netip.Addr{}
}

// Dead reports whether the site has stopped hearing from a node.
func Dead(node *corev1.Node) bool { return readiness(node) == corev1.ConditionUnknown }

// Ready reports whether a node's Ready condition is true.
func Ready(node *corev1.Node) bool { return readiness(node) == corev1.ConditionTrue }

func readiness(node *corev1.Node) corev1.ConditionStatus {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status
		}
	}
	return ""
}
