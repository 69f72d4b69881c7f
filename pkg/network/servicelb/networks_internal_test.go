package servicelb

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestServicesOnNetworks(t *testing.T) {
	networks := settings.Networks{{Name: "payment", Subnet: "10.20.0.0/24", VirtualIPs: []string{"10.20.0.9", "10.20.0.10"}, Namespaces: []string{"pos"}}}
	newNode := func(ready corev1.ConditionStatus, labels ...string) *corev1.Node {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{}}}
		for _, label := range labels {
			n.Labels[label] = "true"
		}
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}
		n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "192.0.2.1"}}
		return n
	}
	const attached = settings.NetworkLabelPrefix + "payment"
	var services []*corev1.Service
	add := func(namespace, name, network, address string) *corev1.Service {
		svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}, Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeLoadBalancer, LoadBalancerIP: address, Ports: []corev1.ServicePort{{Port: 443}},
		}}
		if network != "" {
			svc.Annotations = map[string]string{settings.NetworkAnnotation: network}
		}
		services = append(services, svc)
		return svc
	}
	published := func(svc *corev1.Service, address string) {
		svc.Status.Conditions = []metav1.Condition{{Type: Condition, Reason: OnNetwork}}
		svc.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: address}}
	}
	published(add("pos", "a-moving", "payment", ""), "10.20.0.10")
	published(add("pos", "b-owner", "payment", ""), "10.20.0.9")
	add("pos", "second", "payment", "10.20.0.10")
	add("pos", "unknown", "other", "")
	add("web", "unlisted", "payment", "")
	add("pos", "node-port", "payment", "").Spec.Type = corev1.ServiceTypeNodePort
	add("pos", "local", "payment", "").Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
	add("web", "main", "", "")

	nodes := []*corev1.Node{newNode(corev1.ConditionTrue, serverLabel, attached)}
	got := assignNetworks(services, nodes, networks, nil)
	for key, want := range map[Key]string{
		{"pos", "a-moving"}:  "[] PortTaken port 443/TCP at 10.20.0.9 is held by service pos/b-owner",
		{"pos", "b-owner"}:   "[10.20.0.9] OnNetwork",
		{"pos", "second"}:    "[10.20.0.10] OnNetwork",
		{"pos", "unknown"}:   `[] NetworkRefused the site has no network "other"; add it`,
		{"web", "unlisted"}:  "[] NetworkRefused namespace web may not use network payment",
		{"pos", "node-port"}: "[] NetworkRefused only a Service of type LoadBalancer",
		{"pos", "local"}:     "[] NetworkRefused externalTrafficPolicy is Local",
	} {
		if d := got[key]; !strings.HasPrefix(fmt.Sprint(d.Addresses, " ", d.Reason, " ", d.Message), want) {
			t.Errorf("%s: %+v, want %q", key, d, want)
		}
	}
	if main := Assign(services, nodes, nil, nil); len(main) != 1 || main[Key{"web", "main"}].Reason != Assigned {
		t.Errorf("on the main LAN: %+v", main)
	}
	if HoldsPorts(services[1]) {
		t.Error("a Service of a further network keeps port 443 from the Ingresses")
	}

	nodes = []*corev1.Node{
		newNode(corev1.ConditionTrue, serverLabel), newNode(corev1.ConditionUnknown, serverLabel, attached), newNode(corev1.ConditionTrue, attached),
	}
	if d := assignNetworks(services, nodes, networks, nil)[Key{"pos", "second"}]; d.Reason != NoInterface || len(d.Addresses) > 0 {
		t.Errorf("only a dead server and an agent have the interface: %+v", d)
	}
}
