package gateway

import (
	"errors"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

type grants []*gatewayv1.ReferenceGrant

// referrer is the kind and namespace of an object of the Gateway API that refers to a Service or a Secret.
type referrer struct {
	kind      gatewayv1.Kind
	namespace string
}

// permit reports whether from may refer to an object of the core API group.
func (all grants) permit(from referrer, kind gatewayv1.Kind, to types.NamespacedName) bool {
	if from.namespace == to.Namespace {
		return true
	}
	source := gatewayv1.ReferenceGrantFrom{Group: gatewayv1.GroupName, Kind: from.kind, Namespace: gatewayv1.Namespace(from.namespace)}
	target := func(t gatewayv1.ReferenceGrantTo) bool {
		return t.Group == "" && t.Kind == kind && (t.Name == nil || string(*t.Name) == to.Name)
	}
	return slices.ContainsFunc(all, func(g *gatewayv1.ReferenceGrant) bool {
		return g.Namespace == to.Namespace && slices.Contains(g.Spec.From, source) && slices.ContainsFunc(g.Spec.To, target)
	})
}

func notPermitted(from referrer, kind gatewayv1.Kind, to types.NamespacedName) string {
	return fmt.Sprintf("%s %s is in another namespace; add a ReferenceGrant there for kind %s of namespace %s",
		kind, to, from.kind, from.namespace)
}

func qualified(namespace *gatewayv1.Namespace, name gatewayv1.ObjectName, local string) types.NamespacedName {
	return types.NamespacedName{Namespace: string(ptr.Deref(namespace, gatewayv1.Namespace(local))), Name: string(name)}
}

// references resolves permitted references only, so that a status never reveals what another namespace contains.
type references struct {
	grants   grants
	resolver source.Resolver
}

// backend returns an invalid backend together with its problem, because that backend keeps its share of the requests.
func (r references) backend(from referrer, ref gatewayv1.BackendRef) (route.Backend, *problem) {
	name := qualified(ref.Namespace, ref.Name, from.namespace)
	backend := route.Backend{Name: name.String(), Invalid: true}
	var p *problem
	switch kind := ptr.Deref(ref.Kind, "Service"); {
	case ptr.Deref(ref.Group, "") != "" || kind != "Service":
		p = newProblem(gatewayv1.RouteReasonInvalidKind,
			fmt.Sprintf("backend %s has kind %s of group %q; only a Service can be a backend", name, kind, ptr.Deref(ref.Group, "")))
	case !r.grants.permit(from, kind, name):
		p = newProblem(gatewayv1.RouteReasonRefNotPermitted, notPermitted(from, kind, name))
	default:
		if resolved, err := r.resolver.Backend(name, intstr.FromInt32(ptr.Deref(ref.Port, 0))); err != nil {
			p = newProblem(gatewayv1.RouteReasonBackendNotFound, err.Error())
		} else {
			backend = resolved
		}
	}
	backend.Weight = uint32(max(ptr.Deref(ref.Weight, 1), 0)) //nolint:gosec // not negative
	return backend, p
}

// reasonPending marks a certificate that is valid, but has not been distributed to the nodes yet.
const reasonPending = string(gatewayv1.ListenerReasonPending)

func (r references) certificate(from referrer, ref gatewayv1.SecretObjectReference) (route.Certificate, *problem) {
	name := qualified(ref.Namespace, ref.Name, from.namespace)
	switch kind := ptr.Deref(ref.Kind, "Secret"); {
	case ptr.Deref(ref.Group, "") != "" || kind != "Secret":
		return route.Certificate{}, newProblem(gatewayv1.ListenerReasonInvalidCertificateRef,
			fmt.Sprintf("certificate %s has kind %s of group %q; refer to a Secret", name, kind, ptr.Deref(ref.Group, "")))
	case !r.grants.permit(from, kind, name):
		return route.Certificate{}, newProblem(gatewayv1.ListenerReasonRefNotPermitted, notPermitted(from, kind, name))
	}
	certificate, err := r.resolver.Certificate(name)
	switch {
	case errors.Is(err, source.ErrPending):
		return certificate, newProblem(reasonPending, err.Error())
	case err != nil:
		return certificate, newProblem(gatewayv1.ListenerReasonInvalidCertificateRef, err.Error())
	}
	return certificate, nil
}
