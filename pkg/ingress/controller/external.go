package controller

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// maxAliases bounds a chain of ExternalName Services, which may be a loop.
const maxAliases = 8

// Host implements source.Resolver.
func (r *resolver) Host(host string, port uint16) (b route.Backend, inCluster bool, err error) {
	b = route.Backend{Name: fmt.Sprintf("%s:%d", host, port), Weight: 1}
	if b.Endpoints, err = r.resolve(b.Name, host, int32(port)); err != nil {
		return route.Backend{}, false, fmt.Errorf("the host %s cannot be resolved: %w", host, err)
	}
	name, _, _ := r.serviceOf(strings.TrimSuffix(host, "."))
	service := r.services[name]
	return b, service != nil && service.Spec.Type != corev1.ServiceTypeExternalName, nil
}

// resolve returns the endpoints that a pod reaches under a DNS name. The names of Services and of their pods are
// answered from the caches, because with DNS a route would follow a moved pod only at the next lookup.
func (r *resolver) resolve(backend, host string, port int32) (all []netip.AddrPort, err error) {
	for range maxAliases {
		host = strings.ToLower(strings.TrimSuffix(host, "."))
		name, pod, ok := r.serviceOf(host)
		service := r.services[name]
		switch {
		case !ok:
			return r.lookedUp(backend, host, port)
		case service == nil:
			return nil, fmt.Errorf("the Service %s %w", name, source.ErrNoService)
		case service.Spec.Type == corev1.ServiceTypeExternalName && pod == "":
			host = service.Spec.ExternalName
			continue
		}
		if p, listed := findPort(service, intstr.FromInt32(port)); listed && pod == "" {
			return endpoints(r.slices[name], p.Name), nil
		}
		if pod == "" && service.Spec.ClusterIP != corev1.ClusterIPNone {
			return nil, fmt.Errorf("the Service %s %w: %d", name, source.ErrNoPort, port)
		}
		return r.podEndpoints(name, pod, port)
	}
	return nil, errors.New("its ExternalName Services form a loop")
}

// serviceOf reads [POD.]SERVICE.NAMESPACE.svc, with or without the cluster's domain.
func (r *resolver) serviceOf(host string) (service types.NamespacedName, pod string, ok bool) {
	labels := strings.Split(strings.TrimSuffix(host, "."+r.domain), ".")
	if len(labels) == 4 {
		pod, labels = labels[0], labels[1:]
	}
	if len(labels) != 3 || labels[2] != "svc" {
		return types.NamespacedName{}, "", false
	}
	return types.NamespacedName{Namespace: labels[1], Name: labels[0]}, pod, true
}

// podEndpoints returns one pod of a Service, or all if pod is empty. DNS gives the pods' own addresses for such names,
// so the Service's ports play no part.
func (r *resolver) podEndpoints(service types.NamespacedName, pod string, port int32) ([]netip.AddrPort, error) {
	named := discoveryv1.EndpointSlice{AddressType: discoveryv1.AddressTypeIPv4, Ports: []discoveryv1.EndpointPort{{Port: &port}}}
	for _, slice := range r.slices[service] {
		for _, e := range slice.Endpoints {
			if slice.AddressType == named.AddressType && len(e.Addresses) > 0 &&
				(pod == "" || pod == cmp.Or(ptr.Deref(e.Hostname, ""), strings.ReplaceAll(e.Addresses[0], ".", "-"))) {
				named.Endpoints = append(named.Endpoints, e)
			}
		}
	}
	if pod != "" && len(named.Endpoints) == 0 {
		return nil, fmt.Errorf("the Service %s has no pod with the host name %s", service, pod)
	}
	return endpoints([]*discoveryv1.EndpointSlice{&named}, ""), nil
}

// lookedUp returns the outcome of the background lookup of a name, and asks for that lookup.
func (r *resolver) lookedUp(backend, host string, port int32) (all []netip.AddrPort, err error) {
	r.wanted[host] = backend
	known := r.external[host]
	if len(known.addresses) == 0 {
		return nil, cmp.Or(known.err, fmt.Errorf("the answer from DNS %w", source.ErrPending))
	}
	for _, addr := range known.addresses {
		all = append(all, netip.AddrPortFrom(addr, uint16(port)))
	}
	return all, nil
}
