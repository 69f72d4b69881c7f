package guest

import (
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const (
	networkingGroup = "networking.k8s.io"
	gatewayGroup    = "gateway.networking.k8s.io"
)

func isIngress(u *unstructured.Unstructured) bool {
	return u.GroupVersionKind().Group == networkingGroup && u.GetKind() == "Ingress"
}

// list returns the list at a path without copying it.
func list(o map[string]any, path ...string) []any {
	value, _, _ := unstructured.NestedFieldNoCopy(o, path...)
	items, _ := value.([]any)
	return items
}

// objects returns the maps of the list at a path.
func objects(o map[string]any, path ...string) (all []map[string]any) {
	for _, item := range list(o, path...) {
		if m, ok := item.(map[string]any); ok {
			all = append(all, m)
		}
	}
	return all
}

// renameHosts renames the host names of an Ingress, a Gateway or a route.
func renameHosts(u *unstructured.Unstructured, hosts map[string]string) {
	field := func(o map[string]any, key string) {
		old, _ := o[key].(string)
		if renamed, ok := hosts[old]; ok && renamed == "" {
			delete(o, key)
		} else if ok {
			o[key] = renamed
		}
	}
	names := func(items []any) {
		for i, item := range items {
			if old, _ := item.(string); hosts[old] != "" {
				items[i] = hosts[old]
			}
		}
	}
	switch {
	case isIngress(u):
		for _, rule := range objects(u.Object, "spec", "rules") {
			field(rule, "host")
		}
		for _, tls := range objects(u.Object, "spec", "tls") {
			names(list(tls, "hosts"))
			if len(list(tls, "hosts")) == 0 && hosts[""] != "" {
				tls["hosts"] = []any{hosts[""]}
			}
		}
	case u.GroupVersionKind().Group == gatewayGroup:
		names(list(u.Object, "spec", "hostnames"))
		for _, listener := range objects(u.Object, "spec", "listeners") {
			if listener["hostname"] != nil || listener["protocol"] == "HTTP" || listener["protocol"] == "HTTPS" {
				field(listener, "hostname")
			}
		}
	}
}

// dropDefaultBackend turns an Ingress's default backend into a rule, because it would answer for the whole host site.
func dropDefaultBackend(u *unstructured.Unstructured) {
	spec, _ := u.Object["spec"].(map[string]any)
	if !isIngress(u) || spec["defaultBackend"] == nil {
		return
	}
	path := map[string]any{"path": "/", "pathType": "Prefix", "backend": spec["defaultBackend"]}
	spec["rules"] = append(list(spec, "rules"), map[string]any{"http": map[string]any{"paths": []any{path}}})
	delete(spec, "defaultBackend")
}
