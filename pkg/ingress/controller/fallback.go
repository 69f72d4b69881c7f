package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/pkg/ingress/certs"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// A frontend that does not get its ports listens on local ports in this range. Its fallback Service, which has no
// selector, leads there and stores the assignment for all nodes.
const (
	firstLocalPort = 10400
	lastLocalPort  = 10599

	frontendAnnotation = "atoll.dev/frontend"
)

func targetPort(service *corev1.Service, public uint16) uint16 {
	if service != nil {
		if p, ok := findPort(service, intstr.FromInt32(int32(public))); ok && p.TargetPort.IntVal >= firstLocalPort && p.TargetPort.IntVal <= lastLocalPort {
			return uint16(p.TargetPort.IntVal)
		}
	}
	return 0
}

// fallbackPorts returns the ports of each fallback Service, by frontend. Assignments are kept, unless two share a port.
func fallbackPorts(placements []placement, c *cluster) (map[string][]corev1.ServicePort, error) {
	busy := map[uint16]bool{} // includes ports that are being given up, on which a node may still serve another frontend
	for _, service := range c.services {
		for _, p := range service.Spec.Ports {
			if service.Namespace == certs.Namespace {
				busy[uint16(p.TargetPort.IntVal)] = true
			}
		}
	}
	for _, node := range c.nodes {
		for _, port := range annotation.ParsePorts(node.Annotations) {
			busy[port] = true
		}
	}
	assigned, kept, next := map[string][]corev1.ServicePort{}, map[uint16]bool{0: true}, uint16(firstLocalPort)
	for _, p := range placements {
		if p.conflict == "" {
			continue
		}
		var ports []corev1.ServicePort
		for _, l := range p.Listeners {
			local := p.localPort(l.Port)
			for kept[local] {
				if next > lastLocalPort {
					return assigned, fmt.Errorf("%s is not served: frontends without ports on the nodes may have %d ports in all", p.Name, lastLocalPort-firstLocalPort+1)
				}
				if !busy[next] {
					local = next
				}
				next++
			}
			kept[local] = true
			ports = append(ports, corev1.ServicePort{
				Name: fmt.Sprint("port-", l.Port), Protocol: corev1.ProtocolTCP, Port: int32(l.Port), TargetPort: intstr.FromInt32(int32(local)),
			})
		}
		assigned[p.Name] = ports
	}
	return assigned, nil
}

// syncFallbacks makes the fallback Services and their EndpointSlices match a plan.
func syncFallbacks(ctx context.Context, client kubernetes.Interface, p *plan) error {
	assigned, err := fallbackPorts(p.placements, p.cluster)
	errs := []error{err}
	waiting := map[string]bool{}
	for _, placed := range p.placements {
		waiting[placed.Name] = placed.conflict != ""
		if ports := assigned[placed.Name]; ports != nil {
			errs = append(errs, staleIsFine(syncFallback(ctx, client, placed, ports, p.cluster)))
		}
	}
	for name, service := range p.cluster.services {
		if frontend := service.Annotations[frontendAnnotation]; name == fallbackName(frontend) && !waiting[frontend] {
			errs = append(errs, staleIsFine(client.CoreV1().Services(name.Namespace).Delete(ctx, name.Name, metav1.DeleteOptions{})))
		}
	}
	return errors.Join(errs...)
}

// staleIsFine drops the errors of writes based on a stale cache, whose next event causes another round.
func staleIsFine(err error) error {
	if err == nil || apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) {
		return nil
	}
	return fmt.Errorf("write a fallback Service: %w", err)
}

func syncFallback(ctx context.Context, client kubernetes.Interface, p placement, ports []corev1.ServicePort, c *cluster) (err error) {
	name := fallbackName(p.Name)
	services, endpointSlices := client.CoreV1().Services(name.Namespace), client.DiscoveryV1().EndpointSlices(name.Namespace)
	create, update := metav1.CreateOptions{FieldManager: source.FieldManager}, metav1.UpdateOptions{FieldManager: source.FieldManager}
	if p.fallback == nil {
		_, err = services.Create(ctx, &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Name: name.Name, Annotations: map[string]string{frontendAnnotation: p.Name}},
			// Every node has a proxy, so no client depends on another node.
			Spec: corev1.ServiceSpec{Ports: ports, InternalTrafficPolicy: new(corev1.ServiceInternalTrafficPolicyLocal)},
		}, create)
		return err
	}
	if !equality.Semantic.DeepEqual(p.fallback.Spec.Ports, ports) {
		service := p.fallback.DeepCopy()
		service.Spec.Ports = ports
		_, err = services.Update(ctx, service, update)
		return err
	}
	want := fallbackSlice(p, c)
	i := slices.IndexFunc(c.slices[name], func(s *discoveryv1.EndpointSlice) bool { return s.Name == want.Name })
	if i < 0 {
		_, err = endpointSlices.Create(ctx, want, create)
	} else if old := c.slices[name][i]; !equality.Semantic.DeepEqual(old.Endpoints, want.Endpoints) || !equality.Semantic.DeepEqual(old.Ports, want.Ports) {
		_, err = endpointSlices.Update(ctx, want, update)
	}
	return err
}

func fallbackSlice(p placement, c *cluster) *discoveryv1.EndpointSlice {
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{
			Name:            p.fallback.Name,
			Labels:          map[string]string{discoveryv1.LabelServiceName: p.fallback.Name, discoveryv1.LabelManagedBy: source.FieldManager},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: p.fallback.Name, UID: p.fallback.UID}},
		},
		AddressType: discoveryv1.AddressTypeIPv4,
	}
	for _, port := range p.fallback.Spec.Ports {
		slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{Name: &port.Name, Protocol: &port.Protocol, Port: &port.TargetPort.IntVal})
	}
	for _, node := range c.serving(p.localPorts()) {
		if addresses := addressesOf(node, corev1.NodeInternalIP); len(addresses) > 0 {
			slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
				Addresses: []string{addresses[0].String()}, NodeName: &node.Name, Conditions: discoveryv1.EndpointConditions{Ready: new(true)},
			})
		}
	}
	return slice
}
