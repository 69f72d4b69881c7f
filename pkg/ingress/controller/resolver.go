package controller

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/pkg/ingress/certs"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// resolver implements source.Resolver for one translation.
type resolver struct {
	*cluster
	*certs.View
	domain   string
	external map[string]resolution
	wanted   map[string]string // the external names that were asked for, each with the name of a backend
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
	if !external {
		b.Endpoints = endpoints(r.slices[name], p.Name)
		return b, nil
	}
	var err error
	if b.Endpoints, err = r.resolve(b.Name, service.Spec.ExternalName, cmp.Or(p.TargetPort.IntVal, p.Port)); err != nil {
		return route.Backend{}, fmt.Errorf("the ExternalName %s of the Service %s cannot be resolved: %w", service.Spec.ExternalName, name, err)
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
