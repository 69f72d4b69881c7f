package guest

import (
	"cmp"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// App is an app of some site, with its variables filled in.
type App struct {
	Site, Name string
	Objects    []wire.Manifest
}

// Fill returns a bundle's objects and hooks as a site with these variables has them. It changes the bundle. Whatever
// cannot be filled in stays as it is, because applying reports that.
func Fill(b *wire.Bundle, given map[string]any) []wire.Manifest {
	all := slices.Clone(b.Objects)
	for _, h := range b.Hooks {
		all = append(all, h.Object)
	}
	values, _ := wire.Resolve(b.Variables, given)
	for _, o := range all {
		if !wire.Untouched(o) {
			_, _ = wire.Fill(o, values)
		}
	}
	if b.Namespace != nil {
		all = append(all, wire.Manifest{"apiVersion": "v1", "kind": "Namespace", "metadata": map[string]any{"name": b.Namespace.Name}})
	}
	return all
}

// Conflicts lists why a guest's apps, already renamed, cannot run beside those that a site has.
func Conflicts(guests, present []App) (found []string) {
	taken := map[string]string{}
	for _, app := range present {
		for _, o := range app.Objects {
			for _, need := range needs(o) {
				taken[need] = describe(app, o)
			}
		}
	}
	for _, app := range guests {
		for _, o := range app.Objects {
			for _, need := range needs(o) {
				if other, ok := taken[need]; ok {
					found = append(found, fmt.Sprintf("%s and %s both need %s", describe(app, o), other, need))
				}
			}
			if namespace := namespaceOf(o); len(namespace) > validation.DNS1123LabelMaxLength {
				found = append(found, fmt.Sprintf("app %s needs the namespace %s, and that name is too long", app.Name, namespace))
			}
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func namespaceOf(o wire.Manifest) string {
	u := unstructured.Unstructured{Object: o}
	if u.GetKind() == "Namespace" {
		return u.GetName()
	}
	return u.GetNamespace()
}

func describe(app App, o wire.Manifest) string {
	u := unstructured.Unstructured{Object: o}
	return fmt.Sprintf("app %s of %s (%s/%s)", app.Name, app.Site, u.GetKind(), u.GetName())
}

// needs names what an object takes that a site has only once.
func needs(o wire.Manifest) (all []string) {
	u := &unstructured.Unstructured{Object: o}
	port := func(number any, protocol string) {
		if digits := fmt.Sprint(number); number != nil && digits != "0" {
			all = append(all, fmt.Sprintf("port %s/%s", digits, cmp.Or(protocol, "TCP")))
		}
	}
	host := func(name any) {
		if text(name) != "" {
			all = append(all, "the host name "+text(name))
		}
	}
	switch group := u.GroupVersionKind().Group; {
	case group == "" && u.GetKind() == "Service":
		kind, _, _ := unstructured.NestedString(o, "spec", "type")
		for _, p := range objects(o, "spec", "ports") {
			port(p["nodePort"], text(p["protocol"]))
			if kind == "LoadBalancer" {
				port(p["port"], text(p["protocol"]))
			}
		}
	case isIngress(u):
		for _, rule := range objects(o, "spec", "rules") {
			host(rule["host"])
		}
	case group == gatewayGroup:
		for _, name := range list(o, "spec", "hostnames") {
			host(name)
		}
		for _, listener := range objects(o, "spec", "listeners") {
			host(listener["hostname"])
		}
	}
	for _, path := range [][]string{{"spec"}, {"spec", "template", "spec"}, {"spec", "jobTemplate", "spec", "template", "spec"}} {
		hostNetwork, _, _ := unstructured.NestedBool(o, append(path, "hostNetwork")...)
		for _, container := range objects(o, append(path, "containers")...) {
			for _, p := range objects(container, "ports") {
				port(p["hostPort"], text(p["protocol"]))
				if hostNetwork {
					port(p["containerPort"], text(p["protocol"]))
				}
			}
		}
		for _, volume := range objects(o, append(path, "volumes")...) {
			directory, _, _ := unstructured.NestedString(volume, "hostPath", "path")
			if directory != "" {
				all = append(all, "the nodes' path "+directory)
			}
		}
	}
	return all
}

func text(value any) string {
	s, _ := value.(string)
	return s
}
