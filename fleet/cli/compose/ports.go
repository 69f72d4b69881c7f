package compose

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// maxPorts bounds the ports of a service. A Service has no ranges, and each published port takes a node port too.
const maxPorts = 100

// portID is a port's protocol and number, such as tcp-80. It also names the port in a Service.
type portID string

func servicePort(protocol string, port, target uint32) corev1.ServicePort {
	protocol = cmp.Or(protocol, "tcp")
	return corev1.ServicePort{
		Name: fmt.Sprintf("%s-%d", strings.ToLower(protocol), port), Protocol: corev1.Protocol(strings.ToUpper(protocol)),
		Port: int32(port), TargetPort: intstr.FromInt32(int32(target)),
	}
}

// exposed returns all known ports of a service that needs a fixed address, and nil for any other.
func (t *translator) exposed(s *service) (ports []corev1.ServicePort) {
	if len(s.Expose) == 0 && s.proxiedAt == nil {
		return nil
	}
	all := slices.Clone(s.Ports)
	for _, entry := range s.Expose {
		parsed, err := types.ParsePortConfig(entry)
		if err != nil {
			t.refuse(s.key("expose"), err.Error(), "write a port, such as 5432 or 53/udp")
		}
		all = append(all, parsed...)
	}
	for _, p := range append(all, s.calledPorts...) {
		port := servicePort(p.Protocol, p.Target, p.Target)
		if len(ports) == maxPorts {
			t.refuse(s.key("expose"), fmt.Sprintf("has more than %d ports", maxPorts), "remove the key; other services then reach every port")
			break
		} else if !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return ports
}

// publish opens a service's ports on the LAN. taken holds the service that has each port.
func (t *translator) publish(s *service, taken map[portID]string) (ports []corev1.ServicePort) {
	at := s.key("ports")
	if len(s.Ports) > maxPorts {
		t.refuse(at, fmt.Sprintf("has more than %d ports", maxPorts), "publish fewer, or replace the key with network_mode: host and pass --allow-privileged")
		return nil
	}
	for _, p := range s.Ports {
		address, _ := netip.ParseAddr(p.HostIP) // compose-go has checked the address
		number, err := strconv.ParseUint(p.Published, 10, 16)
		port := servicePort(p.Protocol, uint32(number), p.Target)
		holder := taken[portID(port.Name)]
		switch {
		case address.IsLoopback():
			t.note(at, s.Name, "ports on the loopback address are not published; use kubectl port-forward")
		case p.HostIP != "" && !address.IsUnspecified():
			t.refuse(at, "a port is published on every node, and not only on "+p.HostIP, "remove the address")
		case err != nil || number == 0:
			t.refuse(at, fmt.Sprintf("%d has no fixed port on the host", p.Target),
				fmt.Sprintf(`write "%[1]d:%[1]d", or move the port to expose if only other services use it`, p.Target))
		case port.Protocol == corev1.ProtocolTCP && slices.Contains([]int32{22, 6443, 10250, volumeapi.PeerPort}, port.Port):
			t.refuse(at, fmt.Sprintf("the nodes use port %d themselves", number), "publish another port")
		case holder == s.Name && slices.ContainsFunc(ports, func(q corev1.ServicePort) bool { return q.Name == port.Name && q.TargetPort == port.TargetPort }):
			// the same port for IPv4 and IPv6
		case holder != "":
			t.refuse(at, fmt.Sprintf("%s publishes port %d already", holder, number), "publish another port")
		default:
			if taken[portID(port.Name)] = s.Name; p.AppProtocol != "" {
				port.AppProtocol = &p.AppProtocol
			}
			ports = append(ports, port)
		}
	}
	if len(ports) > 0 {
		name, _ := t.reserve("service", s.object+"-lan", "ports of "+s.Name)
		t.add("service-"+s.object, &corev1.Service{
			TypeMeta: kind("v1", "Service"), ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Selector: s.labels(), Ports: ports},
		})
	}
	return ports
}
