package check

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

const gatewayGroup = "gateway.networking.k8s.io"

// use is an object's need for something that a site has once: a port, a path on a host, or else the object's own name.
type use struct {
	*Object
	app        *repo.App
	at         []string
	port       portClaim
	host, path string
}

// what names the thing that is used.
func (u use) what() string {
	switch {
	case u.port.number != 0:
		return fmt.Sprintf("port %d/%s", u.port.number, u.port.protocol)
	case u.host != "":
		return u.host + u.path
	}
	return "the name"
}

// slot is equal for uses that may collide.
type slot struct {
	port int32
	host string
}

func (u use) collides(other use) bool {
	if u.host != "" {
		return u.path == other.path
	}
	return u.port.collides(other.port) && (u.kind() != "Ingress" || other.kind() != "Ingress") // those share their ports
}

func isWebObject(o *Object) bool {
	return o.is("networking.k8s.io", "Ingress") || o.id().Group == gatewayGroup
}

// webUses returns the hosts, paths and ports of an Ingress, a Gateway or a route. filled has the site's values.
func webUses(app *repo.App, o *Object, filled wire.Manifest) (uses []use) {
	listen := func(number int32, at ...string) {
		uses = append(uses, use{Object: o, app: app, at: at, port: portClaim{service: o, protocol: corev1.ProtocolTCP, number: number}})
	}
	serve := func(host, path string, at ...string) {
		if host != "" {
			uses = append(uses, use{Object: o, app: app, at: at, host: host, path: cmp.Or(strings.TrimSuffix(path, "/"), "/")})
		}
	}
	var ingress networkingv1.Ingress
	if o.kind() == "Ingress" && manifest.Convert(filled, &ingress) {
		if class := manifest.IngressClass(o.Data); class == annotation.Class || annotation.Adoptable(class) {
			listen(80, "kind")
			listen(443, "kind")
		}
		options, _ := annotation.Parse(ingress.Annotations) // warnOfAnnotations reports the findings
		for i, rule := range ingress.Spec.Rules {
			for _, p := range cmp.Or(rule.HTTP, &networkingv1.HTTPIngressRuleValue{}).Paths {
				for _, host := range append([]string{rule.Host}, options.Aliases...) {
					serve(host, p.Path, "spec", "rules", strconv.Itoa(i), "host")
				}
			}
		}
	}
	var listeners []struct{ Port int32 }
	if manifest.Text(filled, "spec", "gatewayClassName") == annotation.Class && manifest.Convert(dryrun.At(filled, []string{"spec", "listeners"}), &listeners) {
		for i, l := range listeners {
			listen(l.Port, "spec", "listeners", strconv.Itoa(i), "port")
		}
	}
	var route routeSpec
	if strings.HasSuffix(o.kind(), "Route") && manifest.Convert(filled["spec"], &route) {
		for i, host := range route.Hostnames {
			for _, path := range route.paths() {
				serve(host, path, "spec", "hostnames", strconv.Itoa(i))
			}
		}
	}
	return uses
}

// routeSpec is what HTTPRoutes and GRPCRoutes say about hosts and paths.
type routeSpec struct {
	Hostnames []string
	Rules     []struct {
		Matches []struct {
			Path   struct{ Value string }
			Method any // a GRPCRoute's service and method, or an HTTP verb
		}
	}
}

func (r routeSpec) paths() (paths []string) {
	for _, rule := range r.Rules {
		if len(rule.Matches) == 0 {
			paths = append(paths, "/")
		}
		for _, m := range rule.Matches {
			call := strings.TrimSuffix("/"+manifest.Text(m.Method, "service")+"/"+manifest.Text(m.Method, "method"), "/")
			paths = append(paths, cmp.Or(m.Path.Value, call))
		}
	}
	return paths
}

// useFinder lists the ports and paths of a site's apps, and reads each object once for each set of values.
type useFinder struct {
	ports *portCheck
	web   map[*Variant]*variantWeb
}

type variantWeb struct {
	objects   []*Object
	variables []string
	uses      map[string][]use // by the values of the variables
	// controller is set if the app brings another ingress controller, which may serve the Ingresses of any other class.
	controller bool
}

func (f useFinder) webOf(a SiteApp) (web *variantWeb, key string) {
	web = f.web[a.Variant]
	if web == nil {
		web = &variantWeb{uses: map[string][]use{}}
		for _, o := range a.Variant.Objects {
			if isWebObject(o) {
				web.objects, web.variables = append(web.objects, o), append(web.variables, variablesAt(o)...)
			}
			if o.is("networking.k8s.io", "IngressClass") && manifest.Text(o.Data, "spec", "controller") != annotation.Controller {
				web.controller = true
			}
		}
		f.web[a.Variant] = web
	}
	for _, name := range web.variables {
		key += fmt.Sprint(a.Values[name], "\x00")
	}
	return web, key
}

// caseOf is equal for sites with the same uses.
func (f useFinder) caseOf(s *Site) string {
	keys := f.ports.keysAt(s)
	for i, a := range s.Apps {
		_, key := f.webOf(a)
		keys[i] += key
	}
	return s.Lineup + strconv.FormatBool(s.Adopted) + strings.Join(keys, "")
}

func (f useFinder) at(s *Site) (uses []use) {
	for a, c := range f.ports.claimsAt(s, f.ports.keysAt(s)) {
		if !s.Adopted || c.key == "nodePort" { // another load balancer may give each Service an address of its own
			uses = append(uses, use{Object: c.service, app: a.Variant.App, at: c.path(), port: c})
		}
	}
	foreign := false
	for _, a := range s.Apps {
		web, _ := f.webOf(a)
		foreign = foreign || web.controller
	}
	for _, a := range s.Apps {
		for _, u := range f.webUsesOf(a) {
			builtin := !s.Adopted && (!foreign || u.kind() == "Gateway" || manifest.IngressClass(u.Data) == annotation.Class)
			if u.host != "" || builtin {
				uses = append(uses, u)
			}
		}
	}
	return uses
}

func (f useFinder) webUsesOf(a SiteApp) []use {
	web, key := f.webOf(a)
	uses, known := web.uses[key]
	if !known && !a.lacks(web.variables) {
		for _, o := range web.objects {
			uses = append(uses, webUses(a.Variant.App, o, manifest.Fill(o.Data, a.allValues()))...)
		}
		web.uses[key] = uses
	}
	return uses
}
