package gateway

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// listener is one entry of a Gateway's spec.listeners.
type listener struct {
	gatewayv1.Listener
	namespaces   labels.Selector  // whose routes may attach
	kinds        []gatewayv1.Kind // which routes may attach
	certificates []route.Certificate

	refusal            *problem // why the listener is not accepted
	conflict, overlap  *problem
	kindProblem        *problem
	certificateProblem *problem

	rules          []rule // from the oldest route on
	attachedRoutes int32
	claims         map[gatewayv1.Kind]map[hostname]*anyRoute // the oldest route of each kind for each hostname
}

func (l *listener) hostname() hostname { return hostname(ptr.Deref(l.Hostname, "")) }

func supported(protocol gatewayv1.ProtocolType) bool {
	return protocol == gatewayv1.HTTPProtocolType || protocol == gatewayv1.HTTPSProtocolType
}

func newListeners(g *gateway, refs references) []*listener {
	var all []*listener
	for i, spec := range g.Spec.Listeners {
		l := &listener{Listener: spec, claims: map[gatewayv1.Kind]map[hostname]*anyRoute{kindHTTPRoute: {}, kindGRPCRoute: {}}}
		allowed := ptr.Deref(spec.AllowedRoutes, gatewayv1.AllowedRoutes{})
		var selectorProblem *problem
		l.namespaces, selectorProblem = allowedNamespaces(allowed.Namespaces, g.Namespace)
		if supported(spec.Protocol) {
			l.kinds, l.kindProblem = allowedKinds(allowed.Kinds)
			l.compareWith(slices.Delete(slices.Clone(g.Spec.Listeners), i, i+1))
		}
		l.refusal = cmp.Or(refuseListener(spec), l.conflict, selectorProblem)
		if l.refusal == nil && g.refusal != nil {
			l.refusal = newProblem(gatewayv1.ListenerReasonInvalid, "the Gateway is not accepted")
		}
		if l.refusal == nil && spec.Protocol == gatewayv1.HTTPSProtocolType {
			l.resolveCertificates(referrer{kindGateway, g.Namespace}, refs)
		}
		all = append(all, l)
	}
	return all
}

func refuseListener(l gatewayv1.Listener) *problem {
	switch {
	case !supported(l.Protocol):
		return newProblem(gatewayv1.ListenerReasonUnsupportedProtocol, fmt.Sprintf(
			"atoll supports the protocols HTTP and HTTPS; for %s, use a Service of type LoadBalancer", l.Protocol))
	case l.Protocol == gatewayv1.HTTPProtocolType:
		return nil
	case l.TLS != nil && len(l.TLS.Options) > 0:
		return newProblem(gatewayv1.ListenerReasonUnsupportedValue, "atoll has no TLS options; remove tls.options")
	case l.TLS == nil || len(l.TLS.CertificateRefs) == 0:
		return newProblem(gatewayv1.ListenerReasonUnsupportedValue, "an HTTPS listener needs a Secret in tls.certificateRefs")
	}
	return nil
}

// compareWith finds conflicts with the Gateway's other listeners. Gateway API lets neither side of a conflict win.
func (l *listener) compareWith(others []gatewayv1.Listener) {
	for _, other := range others {
		host := hostname(ptr.Deref(other.Hostname, ""))
		switch {
		case other.Port != l.Port || !supported(other.Protocol):
		case other.Protocol != l.Protocol:
			l.conflict = newProblem(gatewayv1.ListenerReasonProtocolConflict,
				fmt.Sprintf("listener %s uses port %d for %s; give one of them another port", other.Name, l.Port, other.Protocol))
		case host == l.hostname():
			l.conflict = newProblem(gatewayv1.ListenerReasonHostnameConflict,
				fmt.Sprintf("listener %s has the same port and hostname; remove one of them", other.Name))
		case l.Protocol == gatewayv1.HTTPSProtocolType && host.overlaps(l.hostname()):
			l.overlap = newProblem(gatewayv1.ListenerReasonOverlappingHostnames, fmt.Sprintf(
				"the hostname overlaps that of listener %s; a client that reuses a connection for both gets 421", other.Name))
		}
	}
}

func allowedKinds(wanted []gatewayv1.RouteGroupKind) (kinds []gatewayv1.Kind, p *problem) {
	if len(wanted) == 0 {
		return []gatewayv1.Kind{kindHTTPRoute, kindGRPCRoute}, nil
	}
	for _, k := range wanted {
		group := ptr.Deref(k.Group, gatewayv1.GroupName)
		if group != gatewayv1.GroupName || (k.Kind != kindHTTPRoute && k.Kind != kindGRPCRoute) {
			p = newProblem(gatewayv1.ListenerReasonInvalidRouteKinds,
				fmt.Sprintf("atoll supports HTTPRoute and GRPCRoute; remove %s of group %q from allowedRoutes.kinds", k.Kind, group))
		} else if !slices.Contains(kinds, k.Kind) {
			kinds = append(kinds, k.Kind)
		}
	}
	return kinds, p
}

// allowedNamespaces expresses every choice as a selector, by the label that holds each namespace's name.
func allowedNamespaces(allowed *gatewayv1.RouteNamespaces, own string) (labels.Selector, *problem) {
	switch ptr.Deref(ptr.Deref(allowed, gatewayv1.RouteNamespaces{}).From, gatewayv1.NamespacesFromSame) {
	case gatewayv1.NamespacesFromAll:
		return labels.Everything(), nil
	case gatewayv1.NamespacesFromSame:
		return labels.SelectorFromValidatedSet(namespaceLabels(own, nil)), nil
	case gatewayv1.NamespacesFromSelector:
		if allowed.Selector == nil {
			return labels.Nothing(), newProblem(gatewayv1.ListenerReasonUnsupportedValue,
				"allowedRoutes.namespaces.from is Selector; add allowedRoutes.namespaces.selector")
		}
		selector, err := metav1.LabelSelectorAsSelector(allowed.Selector)
		if err != nil {
			return labels.Nothing(), newProblem(gatewayv1.ListenerReasonUnsupportedValue, "allowedRoutes.namespaces.selector: "+err.Error())
		}
		return selector, nil
	}
	return labels.Nothing(), nil
}

// namespaceLabels adds the name label, because a route can arrive in the cache before its namespace does.
func namespaceLabels(name string, cached labels.Set) labels.Set {
	return labels.Merge(cached, labels.Set{"kubernetes.io/metadata.name": name})
}

func (l *listener) resolveCertificates(from referrer, refs references) {
	for _, ref := range l.TLS.CertificateRefs {
		certificate, p := refs.certificate(from, ref)
		certificate.Hosts = []route.Host{l.hostname().pattern()}
		l.certificates = append(l.certificates, certificate)
		l.certificateProblem = cmp.Or(l.certificateProblem, p)
	}
}
