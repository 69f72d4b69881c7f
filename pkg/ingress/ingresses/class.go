package ingresses

import (
	"cmp"
	"fmt"
	"slices"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// ownership decides which Ingresses the built-in controller serves.
type ownership struct {
	classes          map[string]*networkingv1.IngressClass
	foreignClass     string // the first IngressClass of another controller
	foreignDefault   bool
	portUser         string // what else takes port 80 or 443: possibly a controller without an IngressClass
	platformPortUser string // the same without the Services of teams
	teams            owner.Teams
}

func newOwnership(classes []*networkingv1.IngressClass, resolver source.Resolver) ownership {
	user := func(withTeams bool) string {
		return cmp.Or(resolver.PortUser(httpPort, withTeams), resolver.PortUser(httpsPort, withTeams))
	}
	o := ownership{classes: map[string]*networkingv1.IngressClass{}, portUser: user(true), platformPortUser: user(false), teams: resolver.Teams()}
	for _, class := range classes {
		o.classes[class.Name] = class
		if class.Spec.Controller != annotation.Controller {
			o.foreignClass = min(cmp.Or(o.foreignClass, class.Name), class.Name)
			o.foreignDefault = o.foreignDefault || class.Annotations[annotation.DefaultClass] == "true"
		}
	}
	return o
}

// mayBeDefault reports whether new Ingresses without a class should get ours. The API server writes the default into
// them, which would take them away from a controller that serves Ingresses without a class.
func (o ownership) mayBeDefault() bool { return o.foreignClass == "" && o.portUser == "" }

func classOf(ing *networkingv1.Ingress) string {
	return cmp.Or(ptr.Deref(ing.Spec.IngressClassName, ""), ing.Annotations[annotation.LegacyClass])
}

// decide reports whether an Ingress is ours. For one that nothing seems to serve, hint says why it is not.
func (o ownership) decide(ing *networkingv1.Ingress) (ours bool, hint string) {
	const remedy = "; set ingressClassName to " + annotation.Class + " to use the built-in controller"
	name := classOf(ing)
	if class := o.classes[name]; class != nil {
		return class.Spec.Controller == annotation.Controller, ""
	}
	switch {
	case name == annotation.Class:
		return true, ""
	case name == "" && o.foreignDefault, othersWroteAddresses(ing):
		return false, ""
	case !annotation.Adoptable(name):
		return false, fmt.Sprintf("this site has no IngressClass %q%s", name, remedy)
	case wroteAddresses(ing): // weaker signs of another controller do not take away an Ingress that is in use
		return true, ""
	case name == "" && o.foreignClass != "":
		return false, fmt.Sprintf("an Ingress without a class is left to the controller of IngressClass %s%s", o.foreignClass, remedy)
	case o.platformPortUser != "", o.portUser != "" && o.teams.Own(ing):
		return false, fmt.Sprintf("%s uses port 80 or 443, so the Ingress is left to it; free both ports to use the built-in controller", o.portUser)
	}
	return true, ""
}

func hasAddresses(ing *networkingv1.Ingress) bool { return len(ing.Status.LoadBalancer.Ingress) > 0 }

// wroteAddresses reports whether the Ingress has addresses from this controller. The list is atomic, so whoever changed it
// last is its only manager.
func wroteAddresses(ing *networkingv1.Ingress) bool {
	return hasAddresses(ing) && slices.ContainsFunc(ing.ManagedFields, func(e metav1.ManagedFieldsEntry) bool {
		return e.Manager == source.FieldManager && e.Subresource == "status"
	})
}

// othersWroteAddresses needs positive evidence: an Ingress in use must not go dark because a tool reset its managedFields.
func othersWroteAddresses(ing *networkingv1.Ingress) bool {
	return hasAddresses(ing) && !wroteAddresses(ing) &&
		slices.ContainsFunc(ing.ManagedFields, func(e metav1.ManagedFieldsEntry) bool { return e.Subresource == "status" })
}
