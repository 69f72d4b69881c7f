package gateway

import (
	"cmp"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// objects is the input of a translation. The objects belong to the informers and must not be changed.
type objects struct {
	classes    []*gatewayv1.GatewayClass
	gateways   []*gatewayv1.Gateway
	httpRoutes []*gatewayv1.HTTPRoute
	grpcRoutes []*gatewayv1.GRPCRoute
	grants     grants
	namespaces map[string]labels.Set
}

// model is the result of a translation: atoll's classes and Gateways, and all routes, each from the oldest on.
type model struct {
	classes  []*gatewayv1.GatewayClass
	gateways []*gateway
	routes   []*anyRoute
}

// gateway is a Gateway of one of atoll's classes.
type gateway struct {
	*gatewayv1.Gateway
	refusal   *problem // why nothing of the Gateway is served
	listeners []*listener
	ruleCount int
}

// problem is the reason and message of a condition that is not as it should be.
type problem struct{ reason, message string }

func newProblem[Reason ~string](reason Reason, message string) *problem {
	return &problem{string(reason), message}
}

// translate depends on its arguments alone, and not on the order of the objects.
func translate(in objects, resolver source.Resolver) model {
	var m model
	classes := map[gatewayv1.ObjectName]*gatewayv1.GatewayClass{}
	for _, class := range oldestFirst(in.classes) {
		if class.Spec.ControllerName == ControllerName {
			classes[gatewayv1.ObjectName(class.Name)] = class
			m.classes = append(m.classes, class)
		}
	}
	refs := references{in.grants, resolver}
	gateways := map[types.NamespacedName]*gateway{}
	for _, object := range oldestFirst(in.gateways) {
		if class := classes[object.Spec.GatewayClassName]; class != nil {
			g := &gateway{Gateway: object, refusal: refuseGateway(object, class)}
			g.listeners = newListeners(g, refs)
			gateways[nameOf(g)] = g
			m.gateways = append(m.gateways, g)
		}
	}
	for _, object := range in.httpRoutes {
		m.routes = append(m.routes, fromHTTPRoute(object))
	}
	for _, object := range in.grpcRoutes {
		m.routes = append(m.routes, fromGRPCRoute(object))
	}
	m.routes = oldestFirst(m.routes)
	// Of equal matches the first wins, and that must not be a team's.
	teams := owner.Teams(func(namespace string) string { return in.namespaces[namespace][owner.TeamLabel] })
	slices.SortStableFunc(m.routes, func(a, b *anyRoute) int { return teams.Compare(a, b) })
	for _, r := range m.routes {
		r.attach(gateways, in.namespaces[r.GetNamespace()], refs)
	}
	return m
}

func oldestFirst[T metav1.Object](list []T) []T {
	return slices.SortedStableFunc(slices.Values(list), func(a, b T) int {
		return cmp.Or(a.GetCreationTimestamp().Compare(b.GetCreationTimestamp().Time),
			cmp.Compare(nameOf(a).String(), nameOf(b).String()))
	})
}

func nameOf(o metav1.Object) types.NamespacedName {
	return types.NamespacedName{Namespace: o.GetNamespace(), Name: o.GetName()}
}

func refuseClass(class *gatewayv1.GatewayClass) *problem {
	if class.Spec.ParametersRef == nil {
		return nil
	}
	return newProblem(gatewayv1.GatewayClassReasonInvalidParameters,
		"atoll takes no parameters; remove spec.parametersRef from GatewayClass "+class.Name)
}

func refuseGateway(g *gatewayv1.Gateway, class *gatewayv1.GatewayClass) *problem {
	if p := refuseClass(class); p != nil {
		return p
	}
	spec := g.Spec
	chosen := func(a gatewayv1.GatewaySpecAddress) bool {
		return a.Value != "" || (a.Type != nil && *a.Type != gatewayv1.IPAddressType)
	}
	unsupported := func(what, field string) *problem {
		return newProblem(gatewayv1.GatewayReasonInvalid, "atoll does not support "+what+"; remove spec."+field)
	}
	switch {
	case slices.ContainsFunc(spec.Addresses, chosen):
		return newProblem(gatewayv1.GatewayReasonUnsupportedAddress,
			"a Gateway listens on the VIP and on every node's addresses; remove spec.addresses")
	case spec.Infrastructure != nil && spec.Infrastructure.ParametersRef != nil:
		return newProblem(gatewayv1.GatewayReasonInvalidParameters,
			"atoll takes no parameters; remove spec.infrastructure.parametersRef")
	case spec.TLS != nil && spec.TLS.Frontend != nil:
		return unsupported("the validation of client certificates", "tls.frontend")
	case spec.TLS != nil && spec.TLS.Backend != nil:
		return unsupported("client certificates for backends", "tls.backend")
	case allowsListenerSets(spec.AllowedListeners):
		return unsupported("ListenerSets", "allowedListeners")
	case spec.DefaultScope == gatewayv1.GatewayDefaultScopeAll:
		return unsupported("default Gateways", "defaultScope")
	}
	return nil
}

func allowsListenerSets(allowed *gatewayv1.AllowedListeners) bool {
	return allowed != nil && allowed.Namespaces != nil && allowed.Namespaces.From != nil &&
		*allowed.Namespaces.From != gatewayv1.NamespacesFromNone
}

func (m model) frontends() []source.Frontend {
	var all []source.Frontend
	for _, g := range m.gateways {
		all = append(all, source.Frontend{Name: g.frontendName(), Created: g.CreationTimestamp.Time, Listeners: g.ports()})
	}
	return all
}

func (g *gateway) frontendName() string { return "Gateway " + nameOf(g).String() }

// ports groups the accepted listeners by port. A listener without a usable certificate keeps its port and its hostname,
// but has no rules: otherwise a deleted Secret would hand them to another Gateway or listener.
func (g *gateway) ports() []route.Listener {
	var ports []route.Listener
	for _, l := range g.listeners {
		if l.refusal != nil {
			continue
		}
		port := uint16(l.Port) //nolint:gosec // the CRD bounds it
		i := slices.IndexFunc(ports, func(p route.Listener) bool { return p.Port == port })
		if i < 0 {
			i, ports = len(ports), append(ports, route.Listener{Port: port})
			if l.Protocol == gatewayv1.HTTPSProtocolType {
				ports[i].TLS = &route.TLS{StrictSNI: true}
			}
		}
		host := route.VirtualHost{Host: l.hostname().pattern()}
		if l.certificateProblem == nil {
			host.Rules = inPrecedence(l.rules)
			if ports[i].TLS != nil {
				ports[i].TLS.Certificates = append(ports[i].TLS.Certificates, l.certificates...)
			}
		}
		ports[i].Hosts = append(ports[i].Hosts, host)
	}
	return ports
}
