package ingresses

import (
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

type portUser struct {
	source.Resolver
	name string
}

func (p portUser) PortUser(uint16, bool) string { return p.name }
func (portUser) Teams() owner.Teams             { return nil }

func TestOwnership(t *testing.T) {
	class := func(name, controller, isDefault string) *networkingv1.IngressClass {
		return &networkingv1.IngressClass{
			ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{annotation.DefaultClass: isDefault}},
			Spec:       networkingv1.IngressClassSpec{Controller: controller},
		}
	}
	nginx, nginxDefault := class("nginx", "k8s.io/ingress-nginx", ""), class("nginx", "k8s.io/ingress-nginx", "true")
	for name, row := range map[string]struct {
		class           string
		other           *networkingv1.IngressClass
		portUser        string
		addressesBy     string
		ours, isDefault bool
	}{
		"no class":                           {ours: true, isDefault: true},
		"the class of K3s":                   {class: "traefik", ours: true, isDefault: true},
		"an unknown class":                   {class: "kong", isDefault: true},
		"a second class of ours":             {class: "public", other: class("public", annotation.Controller, ""), ours: true, isDefault: true},
		"ours beside another controller":     {class: "atoll", other: nginxDefault, portUser: "Service a/b", ours: true},
		"another controller's class":         {class: "nginx", other: nginx},
		"that class arrives later":           {class: "nginx", other: nginx, addressesBy: source.FieldManager},
		"no class, another controller":       {other: nginx},
		"in use, another controller arrives": {other: nginx, addressesBy: source.FieldManager, ours: true},
		"in use, another default arrives":    {other: nginxDefault, addressesBy: source.FieldManager},
		"a classless controller on port 80":  {class: "traefik", portUser: "Service a/b"},
		"a classless controller's addresses": {addressesBy: "traefik", isDefault: true},
		"in use, a pod takes a host port":    {portUser: "pod a/b", addressesBy: source.FieldManager, ours: true},
	} {
		classes := []*networkingv1.IngressClass{class(annotation.Class, annotation.Controller, "true")}
		if row.other != nil {
			classes = append(classes, row.other)
		}
		ing := &networkingv1.Ingress{Spec: networkingv1.IngressSpec{IngressClassName: &row.class}}
		if row.addressesBy != "" {
			ing.Status.LoadBalancer.Ingress = []networkingv1.IngressLoadBalancerIngress{{IP: "192.0.2.1"}}
			ing.ManagedFields = []metav1.ManagedFieldsEntry{{Manager: row.addressesBy, Subresource: "status"}}
		}
		o := newOwnership(classes, portUser{name: row.portUser})
		if ours, hint := o.decide(ing); ours != row.ours || o.mayBeDefault() != row.isDefault {
			t.Errorf("%s: ours is %v (%s), and the class is the default: %v", name, ours, hint, o.mayBeDefault())
		}
	}
}
