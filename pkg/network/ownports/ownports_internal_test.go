package ownports

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/ports"
	"github.com/atollhq/atoll/pkg/node/registration"
)

func shop() site {
	cfg := config.Config{Role: config.Server, HTTPSPort: 6443, FlannelBackend: "vxlan", ClusterCIDR: netip.MustParsePrefix("10.42.0.0/16")}
	s := site{cfg: cfg, reserved: ports.Reserved(cfg), virtualIPs: []netip.Addr{netip.MustParseAddr("192.0.2.9")}}
	for i, label := range []string{registration.ServerLabel, "agent"} {
		node := &corev1.Node{Name: fmt.Sprint("n", i+1), Labels: map[string]string{label: "true"}}
		node.Status.Addresses = []corev1.NodeAddress{{Address: fmt.Sprint("192.0.2.", i+1)}}
		s.nodes = append(s.nodes, node)
	}
	return s
}

func TestPods(t *testing.T) {
	type port = corev1.ContainerPort
	for _, row := range []struct {
		name   string
		spec   corev1.PodSpec
		port   port
		usedBy string
	}{
		{name: "DNS for the LAN", port: port{HostPort: 53, Protocol: "UDP"}},
		{name: "the pod network's DNS", port: port{HostPort: 53, Protocol: "UDP", HostIP: "10.42.0.1"}, usedBy: "53/UDP is used by the cluster DNS"},
		{name: "the API", port: port{HostPort: 6443, HostIP: "0.0.0.0"}, usedBy: "6443/TCP is used by the Kubernetes API"},
		{name: "the API's port on agents", spec: corev1.PodSpec{NodeSelector: map[string]string{"agent": "true"}}, port: port{HostPort: 6443}},
		{name: "the kubelet of an agent", spec: corev1.PodSpec{NodeName: "n2"}, port: port{HostPort: 10250}, usedBy: "kubelet"},
		{name: "a further address", port: port{HostPort: 10250, HostIP: "198.51.100.1"}},
		{name: "another protocol", port: port{HostPort: 8472}},
		{name: "WireGuard is off", port: port{HostPort: 51820, Protocol: "UDP"}},
		{name: "a port of loopback on the LAN", port: port{HostPort: 10248}},
		{name: "a port of loopback", port: port{HostPort: 10248, HostIP: "127.0.0.1"}, usedBy: "kubelet"},
		{name: "a container's own port", port: port{ContainerPort: 10250}},
		{name: "the host's network", spec: corev1.PodSpec{HostNetwork: true}, port: port{ContainerPort: 10269}, usedBy: "replicated volumes"},
	} {
		row.spec.Containers = []corev1.Container{{Ports: []port{row.port}}}
		if err := shop().checkPod(&row.spec); (err == nil) != (row.usedBy == "") || !strings.Contains(fmt.Sprint(err), row.usedBy) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

func TestAServiceLosesOnlyWhatIsTheNodes(t *testing.T) {
	svc := &corev1.Service{Spec: corev1.ServiceSpec{
		ExternalIPs: []string{"192.0.2.1", "192.0.2.2", "192.0.2.9", "192.0.2.77"},
		Ports:       []corev1.ServicePort{{Port: 6443, NodePort: 30000}, {Port: 80, NodePort: 10269}},
	}}
	svc.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.1"}, {Hostname: "lb.test"}}
	kept, err := shop().withhold(svc)
	got := fmt.Sprint(kept.Spec.ExternalIPs, kept.Spec.Ports[0].NodePort, kept.Spec.Ports[1].NodePort, len(kept.Status.LoadBalancer.Ingress))
	if got != "[192.0.2.2 192.0.2.77] 30000 0 1" || err == nil || len(svc.Spec.ExternalIPs) != 4 {
		t.Errorf("kept %s: %v", got, err)
	}
	if again, err := shop().withhold(kept); again != kept || err != nil {
		t.Errorf("a harmless Service is changed: %v", err)
	}
}

func listener(protocol, at string, o owner) socket {
	return socket{protocol: protocol, at: netip.MustParseAddrPort(at), owner: o}
}

func TestTargets(t *testing.T) {
	s := shop()
	all := targets(s.cfg, netip.MustParseAddr("192.0.2.1"), s.virtualIPs, []socket{
		listener("udp", "127.0.0.53:53", owner{}), listener("tcp", "[::]:2222", owner{program: "sshd"}),
		listener("tcp", "0.0.0.0:22", owner{program: "sshd", container: "git"}), listener("tcp", "127.0.0.1:40000", owner{program: "containerd"}),
		listener("tcp", "0.0.0.0:8080", owner{program: "dockerd"}),
	})
	for destination, want := range map[string]bool{
		"udp 10.42.0.1:53": true, "udp 127.0.0.53:53": true, "udp 192.0.2.1:53": false, "udp 192.0.2.9:53": false, "udp 127.0.0.1:53": false,
		"tcp 192.0.2.1:2222": true, "tcp 192.0.2.1:22": false, "tcp 127.0.0.1:40000": true, "tcp 127.0.0.1:8080": false,
		"tcp 192.0.2.9:6443": true, "tcp 192.0.2.9:10250": false, "tcp 127.0.0.1:6444": true, "tcp 192.0.2.1:6444": false,
	} {
		protocol, text, _ := strings.Cut(destination, " ")
		at := netip.MustParseAddrPort(text)
		if slices.ContainsFunc(all, func(t target) bool {
			return t.protocol == protocol && t.port == int(at.Port()) && t.to.Contains(at.Addr())
		}) != want {
			t.Errorf("%s: shielded should be %v", destination, want)
		}
	}
}

func TestOnlyAPodInTheWayIsStopped(t *testing.T) {
	pod, dns := owner{container: "c"}, netip.MustParseAddrPort("10.42.0.1:53")
	for name, row := range map[string]struct {
		sockets []socket
		want    int
	}{
		"all addresses":         {[]socket{listener("udp", "[::]:53", pod), listener("udp", "127.0.0.53:53", owner{})}, 1},
		"the same address":      {[]socket{listener("udp", "10.42.0.1:53", pod)}, 1},
		"the LAN's address":     {[]socket{listener("udp", "192.0.2.1:53", pod)}, 0},
		"another protocol":      {[]socket{listener("tcp", "0.0.0.0:53", pod)}, 0},
		"both share the port":   {[]socket{listener("udp", "0.0.0.0:53", pod), listener("udp", "10.42.0.1:53", owner{self: true})}, 0},
		"a program of the host": {[]socket{listener("udp", "0.0.0.0:53", owner{program: "named"})}, 0},
	} {
		if got := squatters(row.sockets, "udp", dns); len(got) != row.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
