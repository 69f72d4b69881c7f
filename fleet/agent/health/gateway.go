package health

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/ptr"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/internal/contract/gateway/crd"
)

// gatewayAPIProblem says why a GatewayClass, Gateway or route does not work, whichever controller serves it. kstatus
// calls all of them healthy from the start.
func gatewayAPIProblem(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) string {
	switch o.GetKind() {
	case "GatewayClass":
		return withTyped(o, func(class *gatewayv1.GatewayClass) string {
			return unmet(class.Status.Conditions, class.Generation, "Accepted")
		})
	case "Gateway":
		return withTyped(o, func(g *gatewayv1.Gateway) string {
			return gatewayProblem(g, func(gatewayv1.Listener) bool { return true })
		})
	}
	return withTyped(o, func(r *gatewayRoute) string { return routeProblem(ctx, c, r) })
}

// gatewayRoute is what HTTPRoute and GRPCRoute have in common.
type gatewayRoute struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              gatewayv1.CommonRouteSpec `json:"spec"`
	Status            gatewayv1.RouteStatus     `json:"status"`
}

func withTyped[T any](o *unstructured.Unstructured, problem func(*T) string) string {
	typed := new(T)
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, typed); err != nil {
		return "cannot be decoded: " + err.Error()
	}
	return problem(typed)
}

// unmet describes the first required condition that is not true for this generation of an object.
func unmet(conditions []metav1.Condition, generation int64, required ...string) string {
	for _, name := range required {
		switch c := meta.FindStatusCondition(conditions, name); {
		case c == nil || c.ObservedGeneration != generation:
			return "its controller has not reported " + name + " yet"
		case c.Status != metav1.ConditionTrue:
			return "not " + name + ": " + cmp.Or(c.Message, c.Reason)
		}
	}
	return ""
}

// reported returns the message of an optional condition, if that condition has the given status.
func reported(conditions []metav1.Condition, name string, status metav1.ConditionStatus) string {
	if c := meta.FindStatusCondition(conditions, name); c != nil && c.Status == status {
		return cmp.Or(c.Message, c.Reason)
	}
	return ""
}

// gatewayProblem also requires the selected listeners, because a Gateway is Programmed as soon as one listener works.
func gatewayProblem(g *gatewayv1.Gateway, selected func(gatewayv1.Listener) bool) string {
	if !slices.ContainsFunc(g.Status.Conditions, func(c metav1.Condition) bool { return c.ObservedGeneration > 0 }) {
		return fmt.Sprintf("no controller has taken on class %s; the built-in class is atoll, unless the site has --disable ingress",
			g.Spec.GatewayClassName)
	}
	// After a change of class, the new controller may keep atoll's condition.
	current := slices.DeleteFunc(slices.Clone(g.Status.Conditions), func(c metav1.Condition) bool { return c.ObservedGeneration != g.Generation })
	if p := cmp.Or(unmet(current, g.Generation, "Accepted", "Programmed"), reported(current, conditionAddresses, metav1.ConditionFalse)); p != "" {
		return p
	}
	for _, l := range g.Spec.Listeners {
		i := slices.IndexFunc(g.Status.Listeners, func(s gatewayv1.ListenerStatus) bool { return s.Name == l.Name })
		if i < 0 || !selected(l) {
			continue
		}
		for _, name := range []string{"Accepted", "ResolvedRefs", "Programmed"} {
			if p := reported(g.Status.Listeners[i].Conditions, name, metav1.ConditionFalse); p != "" {
				return fmt.Sprintf("listener %s: %s", l.Name, p)
			}
		}
	}
	return ""
}

// routeProblem checks each parent Gateway too: it may belong to another app, and it accepts routes without serving them.
func routeProblem(ctx context.Context, c *cluster.Cluster, r *gatewayRoute) string {
	if len(r.Spec.ParentRefs) == 0 && len(r.Status.Parents) == 0 {
		return "is attached to nothing; name a Gateway in spec.parentRefs"
	}
	for _, ref := range r.Spec.ParentRefs {
		if ptr.Deref(ref.Group, crd.Group) != crd.Group || ptr.Deref(ref.Kind, "Gateway") != "Gateway" {
			continue // for example a Service in a mesh, whose controller need not write status
		}
		namespace := cmp.Or(string(ptr.Deref(ref.Namespace, "")), r.Namespace)
		parent, err := c.Site().Get(ctx, schema.FromAPIVersionAndKind(r.APIVersion, "Gateway"), namespace, string(ref.Name))
		var problem string
		switch {
		case err != nil:
			problem = "cannot be read: " + err.Error()
		case parent == nil:
			problem = "does not exist; correct spec.parentRefs, or add the Gateway"
		default:
			problem = withTyped(parent, func(g *gatewayv1.Gateway) string {
				named := func(l gatewayv1.Listener) bool {
					return ptr.Deref(ref.SectionName, "") == l.Name || (ref.SectionName == nil && ptr.Deref(ref.Port, 0) == l.Port)
				}
				return cmp.Or(gatewayProblem(g, named), attachmentProblem(r, ref))
			})
		}
		if problem != "" {
			return fmt.Sprintf("Gateway %s/%s: %s", namespace, ref.Name, problem)
		}
	}
	return ""
}

func attachmentProblem(r *gatewayRoute, ref gatewayv1.ParentReference) string {
	// Controllers differ in whether they fill in the route's namespace.
	normal := func(ref gatewayv1.ParentReference) gatewayv1.ParentReference {
		ref.Namespace = cmp.Or(ref.Namespace, ptr.To(gatewayv1.Namespace(r.Namespace)))
		return ref
	}
	problem := "has not accepted the route yet"
	for _, p := range r.Status.Parents { // a former controller of the Gateway may have left an entry behind
		if reflect.DeepEqual(normal(p.ParentRef), normal(ref)) && problem != "" {
			problem = cmp.Or(unmet(p.Conditions, r.Generation, "Accepted"),
				reported(p.Conditions, "ResolvedRefs", metav1.ConditionFalse),
				reported(p.Conditions, "PartiallyInvalid", metav1.ConditionTrue))
		}
	}
	return problem
}
