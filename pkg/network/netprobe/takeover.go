package netprobe

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/pkg/network/podprobe"
)

// Failing names the nodes that should not hold the virtual IP while the given server leads. A failing leader never drops
// the address itself, so the address has a holder when no server passes. client lists Ingresses.
func (p *Probe) Failing(ctx context.Context, leader string, client kubernetes.Interface) (names []string) {
	all, _ := p.cfg.Core.Nodes().Lister().List(labels.Everything()) // listers do not fail
	for _, node := range all {
		if fault := podprobe.Of(node); fault.Failing() && (node.Name != leader || p.worthLeaving(ctx, leader, fault, client)) {
			names = append(names, node.Name)
		}
	}
	// Only a server that is known to pass takes over from one that fails.
	own := p.current()
	if leader != p.cfg.NodeName && (own.fault.Failing() || (slices.Contains(names, leader) && !own.passing())) {
		names = append(names, p.cfg.NodeName)
	}
	return names
}

func (p *Probe) worthLeaving(ctx context.Context, leader string, fault podprobe.Fault, client kubernetes.Interface) bool {
	if !fault.Services && !fault.Firewall {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ingresses, err := client.NetworkingV1().Ingresses("").List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		p.cfg.Log.Debug("cannot tell what a move of the virtual IP would cost", "err", err)
		return true
	}
	services, _ := p.cfg.Core.Services().Lister().List(labels.Everything())
	endpoints, _ := p.cfg.Slices.List(labels.Everything())
	return !onlyLoses(leader, ingresses.Items, services, endpoints)
}

// onlyLoses reports whether a move away from a holder that does not forward would cut off an Ingress and bring back
// no LoadBalancer Service. The holder's own ingress proxy still reaches the holder's pods, and no other node's does.
func onlyLoses(holder string, ingresses []networkingv1.Ingress, services []*corev1.Service, endpoints []*discoveryv1.EndpointSlice) bool {
	onHolder, elsewhere := map[cache.ObjectName]bool{}, map[cache.ObjectName]bool{}
	for _, slice := range endpoints {
		service := cache.NewObjectName(slice.Namespace, slice.Labels[discoveryv1.LabelServiceName])
		for _, e := range slice.Endpoints {
			switch {
			case !endpointReady(e):
			case e.NodeName != nil && *e.NodeName == holder:
				onHolder[service] = true
			default:
				elsewhere[service] = true
			}
		}
	}
	gains := slices.ContainsFunc(services, func(s *corev1.Service) bool {
		return s.Spec.Type == corev1.ServiceTypeLoadBalancer && elsewhere[cache.MetaObjectToName(s)]
	})
	return !gains && slices.ContainsFunc(backends(ingresses), func(s cache.ObjectName) bool { return onHolder[s] && !elsewhere[s] })
}

func backends(ingresses []networkingv1.Ingress) (services []cache.ObjectName) {
	for _, ingress := range ingresses {
		add := func(b *networkingv1.IngressBackend) {
			if b != nil && b.Service != nil {
				services = append(services, cache.NewObjectName(ingress.Namespace, b.Service.Name))
			}
		}
		add(ingress.Spec.DefaultBackend)
		for _, rule := range ingress.Spec.Rules {
			if rule.HTTP == nil {
				continue
			}
			for _, path := range rule.HTTP.Paths {
				add(&path.Backend)
			}
		}
	}
	return services
}
