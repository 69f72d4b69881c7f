package servicelb

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/atollhq/atoll/internal/contract/annotation"
)

// HoldsPorts reports whether a Service has been given its ports on the nodes.
func HoldsPorts(svc *corev1.Service) bool { return Ours(svc) && holds(svc) }

const usedByIngress = "is used by the site's Ingresses or a Gateway"

// AwaitsIngressPorts reports whether only the ingress controller keeps a Service from its ports.
func AwaitsIngressPorts(svc *corev1.Service) bool {
	c := meta.FindStatusCondition(svc.Status.Conditions, Condition)
	return Ours(svc) && c != nil && strings.Contains(c.Message, usedByIngress)
}

// ingressPorts returns the TCP ports on which the nodes serve Ingresses and Gateways. They are read from stored objects,
// not from this node's ingress controller, so that a server that has just started cannot give them away.
func ingressPorts(nodes []*corev1.Node) map[int32]bool {
	ports := map[int32]bool{}
	for _, node := range nodes {
		for _, port := range annotation.ParsePorts(node.Annotations) {
			ports[int32(port)] = true
		}
	}
	return ports
}

func refuseIngressPorts(svc *corev1.Service, ingress map[int32]bool) Decision {
	for _, p := range svc.Spec.Ports {
		if protocol(p) == corev1.ProtocolTCP && ingress[p.Port] {
			return Decision{Reason: PortTaken, Message: fmt.Sprintf("port %d/TCP "+usedByIngress+"; "+
				"expose the service through an Ingress, give it another port, or start the servers with --disable ingress", p.Port)}
		}
	}
	return Decision{}
}
