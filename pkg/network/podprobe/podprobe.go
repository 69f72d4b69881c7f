// Package podprobe defines what the components of a site share about the pod network probe: the probe's addresses and
// Service, and the annotation in which a node publishes a fault.
package podprobe

import (
	"encoding/json"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
)

const (
	// ServiceName is not a valid name in the API, so no stored Service can have it.
	ServiceName = "atoll_probe"
	// Port is the TCP port of the Service and of its endpoint.
	Port = 10266
	// Annotation on a Node holds a Fault as JSON, and is absent or empty while there is none.
	Annotation = "atoll.dev/pod-network-fault"

	versionAnnotation = "atoll.dev/version"
)

// Address returns the probe's address, the last of a node's pod range. No release assigns that address to a pod.
func Address(podRange netip.Prefix) netip.Addr {
	octets := podRange.Addr().AsSlice()
	for bit := max(podRange.Bits(), 0); bit < 8*len(octets); bit++ {
		octets[bit/8] |= 0x80 >> (bit % 8)
	}
	addr, _ := netip.AddrFromSlice(octets) // zero for the zero prefix
	return addr
}

// ServiceIP returns the cluster IP of the probe's Service: the network address, which the API server never allocates.
func ServiceIP(serviceRange netip.Prefix) netip.Addr { return serviceRange.Masked().Addr() }

// Fault says what the pods of a node cannot reach. The zero value is no fault.
type Fault struct {
	Services bool `json:"services,omitempty"`
	DNS      bool `json:"dns,omitempty"`
	// Firewall means that the probe's packets pass, but the host's firewall drops those from the LAN to Services.
	Firewall bool `json:"firewall,omitempty"`
}

// Failing reports whether there is a fault.
func (f Fault) Failing() bool { return f != Fault{} }

// Text describes the fault of the named nodes.
func (f Fault) Text(nodes string) string {
	switch {
	case f.Firewall:
		return "the host's firewall on " + nodes + " keeps the LAN from Services"
	case !f.DNS:
		return "pods on " + nodes + " cannot reach Services"
	case !f.Services:
		return "pods on " + nodes + " cannot reach the cluster DNS"
	}
	return "pods on " + nodes + " cannot reach Services or the cluster DNS"
}

// published crosses releases: add fields, and never change what one means.
type published struct {
	Fault
	Version   string   `json:"version"`
	Firewalls []string `json:"firewalls,omitempty"`
}

// Encode returns the value of Annotation for a node that runs the given version of atoll, and whose host has
// these firewalls.
func (f Fault) Encode(version string, firewalls ...string) string {
	if !f.Failing() {
		return ""
	}
	data, _ := json.Marshal(published{f, version, firewalls}) // cannot fail for these types
	return string(data)
}

// Of returns the fault that a node has published. A fault from another version of atoll does not count, because a
// release without the probe would never withdraw it after a rollback.
func Of(node *corev1.Node) Fault { return decode(node).Fault }

// Firewalls returns the host's tables that may drop packets, as a node has published them with its fault.
func Firewalls(node *corev1.Node) []string { return decode(node).Firewalls }

func decode(node *corev1.Node) (p published) {
	text := node.Annotations[Annotation]
	if text == "" || json.Unmarshal([]byte(text), &p) != nil || p.Version != node.Annotations[versionAnnotation] {
		return published{}
	}
	return p
}
