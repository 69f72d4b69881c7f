package gateway

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// maxRules bounds the product of listeners, hostnames and matches for one Gateway. One route can reach 131,072 within the
// CRD's limits, and every node keeps and stores each of them.
const maxRules = 10_000

// anyRoute is an HTTPRoute or a GRPCRoute.
type anyRoute struct {
	metav1.Object
	kind       gatewayv1.Kind
	parentRefs []gatewayv1.ParentReference
	hostnames  []gatewayv1.Hostname
	specs      []ruleSpec
	status     gatewayv1.RouteStatus

	compiled compiled
	parents  []parent // those of parentRefs that are atoll's Gateways
}

type parent struct {
	ref     gatewayv1.ParentReference
	refusal *problem
}

// attach adds the route's rules to the listeners that the route selects and that allow it.
func (r *anyRoute) attach(gateways map[types.NamespacedName]*gateway, cached labels.Set, refs references) {
	attached := map[*listener]bool{} // two parentRefs may select one listener
	for _, ref := range r.parentRefs {
		g := gateways[qualified(ref.Namespace, ref.Name, r.GetNamespace())]
		if g == nil || ptr.Deref(ref.Group, gatewayv1.GroupName) != gatewayv1.GroupName || ptr.Deref(ref.Kind, kindGateway) != kindGateway {
			continue
		}
		if len(r.parents) == 0 {
			r.compiled = compile(r, refs)
		}
		listeners, refusal := r.selectListeners(g, ref, namespaceLabels(r.GetNamespace(), cached))
		listeners = slices.DeleteFunc(listeners, func(l *listener) bool { return attached[l] })
		if refusal == nil {
			refusal = r.reserve(g, listeners)
		}
		if refusal == nil {
			// A route without a valid rule is refused and still attached: see compile for why its rules answer 500.
			refusal = r.compiled.refusal()
			for _, l := range listeners {
				attached[l] = true
				r.addTo(l, refusal == nil)
			}
		}
		r.parents = append(r.parents, parent{ref, refusal})
	}
}

func (r *anyRoute) selectListeners(g *gateway, ref gatewayv1.ParentReference, namespace labels.Set) ([]*listener, *problem) {
	listeners := slices.DeleteFunc(slices.Clone(g.listeners), func(l *listener) bool {
		return ptr.Deref(ref.SectionName, l.Name) != l.Name || ptr.Deref(ref.Port, l.Port) != l.Port
	})
	if len(listeners) == 0 {
		return nil, newProblem(gatewayv1.RouteReasonNoMatchingParent,
			g.frontendName()+" has no listener with the sectionName and port of this parentRef")
	}
	listeners = slices.DeleteFunc(listeners, func(l *listener) bool {
		return !slices.Contains(l.kinds, r.kind) || !l.namespaces.Matches(namespace)
	})
	if len(listeners) == 0 {
		return nil, newProblem(gatewayv1.RouteReasonNotAllowedByListeners, fmt.Sprintf(
			"%s allows no %s from namespace %s; change the listener's allowedRoutes", g.frontendName(), r.kind, r.GetNamespace()))
	}
	listeners = slices.DeleteFunc(listeners, func(l *listener) bool { return len(intersect(l.hostname(), r.hostnames)) == 0 })
	if len(listeners) == 0 {
		return nil, newProblem(gatewayv1.RouteReasonNoMatchingListenerHostname,
			"none of spec.hostnames matches the hostname of a listener of "+g.frontendName())
	}
	for _, l := range listeners {
		if rival := r.rival(l); rival != nil {
			return nil, newProblem(gatewayv1.ListenerReasonHostnameConflict, fmt.Sprintf(
				"%s %s has an overlapping hostname on listener %s; give HTTPRoutes and GRPCRoutes separate hostnames or listeners",
				rival.kind, nameOf(rival), l.Name))
		}
	}
	return listeners, nil
}

// rival returns an older route of the other kind that shares a hostname. Gateway API accepts only that one.
func (r *anyRoute) rival(l *listener) *anyRoute {
	claims := l.claims[kindGRPCRoute]
	if r.kind == kindGRPCRoute {
		claims = l.claims[kindHTTPRoute]
	}
	own := intersect(l.hostname(), r.hostnames)
	for _, host := range slices.Sorted(maps.Keys(claims)) {
		if slices.ContainsFunc(own, host.overlaps) {
			return claims[host]
		}
	}
	return nil
}

// reserve counts the route against the Gateway's limit. Older routes come first, so a new route displaces none.
func (r *anyRoute) reserve(g *gateway, listeners []*listener) *problem {
	count := 0
	for _, l := range listeners {
		count += len(intersect(l.hostname(), r.hostnames)) * len(r.compiled.rules)
	}
	if g.ruleCount+count > maxRules {
		return newProblem("TooManyRules", fmt.Sprintf("%s would have more than %d combinations of listener, hostname and match; "+
			"use wildcard hostnames, or select one listener with sectionName", g.frontendName(), maxRules))
	}
	g.ruleCount += count
	return nil
}

func (r *anyRoute) addTo(l *listener, accepted bool) {
	if accepted {
		l.attachedRoutes++
	}
	for _, host := range intersect(l.hostname(), r.hostnames) {
		l.claims[r.kind][host] = cmp.Or(l.claims[r.kind][host], r)
		for _, rule := range r.compiled.rules {
			rule.host, rule.Match.Host = host, host.pattern()
			l.rules = append(l.rules, rule)
		}
	}
}
