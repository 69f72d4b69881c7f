package compose

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func (t *translator) network(all []*service) {
	for name, network := range t.project.Networks {
		if network.Driver != "" && network.Driver != "bridge" && network.Driver != "overlay" {
			t.refuse([]string{"networks", name, "driver"}, "pods have one network, and no address on the LAN", "remove the key, and publish ports")
		}
	}
	var rewrites string
	published := map[portID]string{}
	for _, s := range all {
		if !s.job {
			rewrites += t.serviceNames(s)
			t.noteHiddenUpstreams(s, all)
			t.isolate(s, all, t.publish(s, published))
		}
	}
	if rewrites != "" {
		t.add("dns", &corev1.ConfigMap{
			TypeMeta: kind("v1", "ConfigMap"), ObjectMeta: metav1.ObjectMeta{Name: settings.CoreDNSConfigMap, Namespace: metav1.NamespaceSystem},
			Data: map[string]string{t.Name + ".override": rewrites},
		})
	}
}

// serviceNames makes each of a service's names resolve. It returns CoreDNS rules for the names that no Service may have.
func (t *translator) serviceNames(s *service) (rewrites string) {
	// A cluster IP outlives the pod but forwards only listed ports, and a Compose file need not list any.
	spec := corev1.ServiceSpec{Selector: s.labels(), Ports: t.exposed(s)}
	if len(spec.Ports) == 0 {
		spec.ClusterIP = corev1.ClusterIPNone
		t.note(s.key(), s.Name, "the name resolves to the pod, whose address changes; if a client resolves names only once, as nginx does, list the ports under expose")
	} else {
		var ports []string
		for _, p := range spec.Ports {
			ports = append(ports, p.Name)
		}
		t.noteAt(*cmp.Or(s.proxiedAt, new(t.locate(s.key("expose")))), s.Name,
			"has a fixed address, where other services reach only "+strings.Join(ports, ", ")+"; list further ports under expose")
	}
	names := []string{s.object}
	for _, host := range s.hosts {
		if !isLabel(host) {
			rewrites += fmt.Sprintf("rewrite name prefix %[1]s.%[3]s.svc. %[2]s.%[3]s.svc. answer auto\n", host, s.object, t.Name)
			t.note(s.key(), host, "no Service may have such a name, so dns.yaml maps it; if another app has the ConfigMap coredns-custom, move the key there")
		} else if host != s.object {
			names = append(names, host)
		}
	}
	for _, name := range names {
		t.add("service-"+s.object, &corev1.Service{TypeMeta: kind("v1", "Service"), ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec})
	}
	return rewrites
}

// resolver sets what the pod itself knows about names.
func (t *translator) resolver(s *service) {
	switch {
	case s.Hostname != "" && !isLabel(s.Hostname):
		t.refuse(s.key("hostname"), "a pod's host name is one DNS label", "use lower-case letters, digits and dashes; put other names under networks.NAME.aliases")
	case s.Hostname != "":
		s.pod.Hostname = s.Hostname
	case s.GetScale() == 1 && !s.pod.HostNetwork:
		s.pod.Hostname = s.object // DNS knows only ready pods, and a health check may ask for the service's own name
	}
	if len(s.DNSSearch) > 0 {
		s.pod.DNSConfig = &corev1.PodDNSConfig{Searches: s.DNSSearch}
	}
	byAddress := map[string][]string{}
	for _, host := range sortedKeys(s.ExtraHosts) {
		for _, address := range s.ExtraHosts[host] {
			if _, err := netip.ParseAddr(address); err != nil {
				t.refuse(s.key("extra_hosts"), fmt.Sprintf("%s: %s is not an IP address", host, address), "write a fixed address; a pod may run on any node")
			}
			byAddress[address] = append(byAddress[address], strings.ToLower(host))
		}
	}
	for _, address := range sortedKeys(byAddress) {
		s.pod.HostAliases = append(s.pod.HostAliases, corev1.HostAlias{IP: address, Hostnames: byAddress[address]})
	}
}

func (s *service) sharesNetwork(other *service) bool {
	return s == other || slices.ContainsFunc(sortedKeys(s.Networks), func(name string) bool {
		_, joined := other.Networks[name]
		return joined
	})
}

// isolate keeps out the services that share no network with s. Published ports stay open to all.
func (t *translator) isolate(s *service, all []*service, published []corev1.ServicePort) {
	// A container in the host's network reaches every bridge, as a node reaches its pods.
	others := slices.DeleteFunc(slices.Clone(all), func(other *service) bool { return other.pod.HostNetwork })
	peers := slices.DeleteFunc(slices.Clone(others), func(other *service) bool { return !s.sharesNetwork(other) })
	if len(peers) == len(others) || s.pod.HostNetwork {
		return
	}
	rules := []networkingv1.NetworkPolicyIngressRule{{From: []networkingv1.NetworkPolicyPeer{{PodSelector: selecting(peers)}}}}
	var open networkingv1.NetworkPolicyIngressRule
	for _, p := range published {
		open.Ports = append(open.Ports, networkingv1.NetworkPolicyPort{Protocol: &p.Protocol, Port: &p.TargetPort})
	}
	if len(open.Ports) > 0 {
		rules = append(rules, open)
	}
	t.add("service-"+s.object, &networkingv1.NetworkPolicy{
		TypeMeta: kind("networking.k8s.io/v1", "NetworkPolicy"), ObjectMeta: metav1.ObjectMeta{Name: s.object},
		Spec: networkingv1.NetworkPolicySpec{PodSelector: metav1.LabelSelector{MatchLabels: s.labels()}, Ingress: rules},
	})
}
