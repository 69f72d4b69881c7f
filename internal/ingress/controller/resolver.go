package controller

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/ingress/certs"
	"github.com/atollhq/atoll/internal/ingress/route"
	"github.com/atollhq/atoll/internal/ingress/source"
)

// resolver implements source.Resolver for one translation.
type resolver struct {
	*cluster
	*certs.View
	domain   string
	external map[string][]netip.Addr
	wanted   map[string]bool // the external names that were asked for
}

// Backend implements source.Resolver.
func (r *resolver) Backend(name types.NamespacedName, port intstr.IntOrString) (route.Backend, error) {
	service := r.services[name]
	if service == nil {
		return route.Backend{}, fmt.Errorf("the Service %s %w", name, source.ErrNoService)
	}
	external := service.Spec.Type == corev1.ServiceTypeExternalName
	p, found := findPort(service, port)
	if !found && external && port.Type == intstr.Int { // such a Service need not list its ports
		p, found = corev1.ServicePort{Port: port.IntVal}, true
	}
	if !found {
		return route.Backend{}, fmt.Errorf("the Service %s %w: %s", name, source.ErrNoPort, port.String())
	}
	b := route.Backend{Name: fmt.Sprintf("%s:%d", name, p.Port), Weight: 1, Protocol: protocolOf(ptr.Deref(p.AppProtocol, ""))}
	if external {
		b.Endpoints = r.externalEndpoints(service.Spec.ExternalName, p)
	} else {
		b.Endpoints = endpoints(r.slices[name], p.Name)
	}
	return b, nil
}

func findPort(service *corev1.Service, port intstr.IntOrString) (corev1.ServicePort, bool) {
	for _, p := range service.Spec.Ports {
		if isTCP(p.Protocol) && (port == intstr.FromInt32(p.Port) || port == intstr.FromString(p.Name)) {
			return p, true
		}
	}
	return corev1.ServicePort{}, false
}

func protocolOf(appProtocol string) route.Protocol {
	switch strings.ToLower(appProtocol) {
	case "kubernetes.io/h2c", "h2c", "grpc":
		return route.H2C
	case "kubernetes.io/wss", "https":
		return route.HTTPS
	}
	return route.HTTP1
}

// endpoints returns the ready endpoints of a Service's port. Like kube-proxy, it falls back to those that are terminating
// but still serving.
func endpoints(all []*discoveryv1.EndpointSlice, portName string) []netip.AddrPort {
	var ready, terminating []netip.AddrPort
	for _, slice := range all {
		i := slices.IndexFunc(slice.Ports, func(p discoveryv1.EndpointPort) bool { return p.Port != nil && ptr.Deref(p.Name, "") == portName })
		if i < 0 || slice.AddressType != discoveryv1.AddressTypeIPv4 {
			continue
		}
		for _, e := range slice.Endpoints {
			if len(e.Addresses) == 0 {
				continue
			}
			addr, err := netip.ParseAddr(e.Addresses[0])
			if err != nil {
				continue
			}
			switch endpoint := netip.AddrPortFrom(addr, uint16(*slice.Ports[i].Port)); {
			case ptr.Deref(e.Conditions.Ready, true):
				ready = append(ready, endpoint)
			case ptr.Deref(e.Conditions.Serving, true) && ptr.Deref(e.Conditions.Terminating, false):
				terminating = append(terminating, endpoint)
			}
		}
	}
	if len(ready) == 0 {
		ready = terminating
	}
	slices.SortFunc(ready, netip.AddrPort.Compare)
	return slices.Compact(ready)
}

// externalEndpoints resolves an ExternalName. The host's resolver does not know the names of Services, so those are
// followed here, one step deep.
func (r *resolver) externalEndpoints(host string, port corev1.ServicePort) (all []netip.AddrPort) {
	number := port.Port
	if port.TargetPort.IntVal != 0 {
		number = port.TargetPort.IntVal
	}
	host = strings.TrimSuffix(host, ".")
	if labels := strings.Split(strings.TrimSuffix(host, "."+r.domain), "."); len(labels) == 3 && labels[2] == "svc" {
		name := types.NamespacedName{Namespace: labels[1], Name: labels[0]}
		if target := r.services[name]; target != nil {
			if p, ok := findPort(target, intstr.FromInt32(number)); ok {
				return endpoints(r.slices[name], p.Name)
			}
		}
		return nil
	}
	r.wanted[host] = true
	for _, addr := range r.external[host] {
		all = append(all, netip.AddrPortFrom(addr, uint16(number)))
	}
	return all
}
