package worker

import (
	"cmp"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/need"
)

// profile is what a release's manifests say about the app's part in a sale.
type profile struct {
	labelled  probation.Role
	dependsOn []string
	services  []string // as NAMESPACE/NAME
	ports     []int    // that the Services open on the LAN
	routes    []route
	upgrades  bool // has a ClusterVersion
}

// route is one path of an Ingress or an HTTPRoute.
type route struct {
	host, path string
	exact      bool
	backends   []string // Services, as NAMESPACE/NAME
}

// httpRouteSpec is the part of an HTTPRoute that selects a backend.
type httpRouteSpec struct {
	Hostnames []string
	Rules     []struct {
		Matches     []httpRouteMatch
		BackendRefs []struct{ Namespace, Name string }
	}
}

type httpRouteMatch struct{ Path struct{ Type, Value string } }

// profileOf returns the profile of a bundle, and changes b. The judge needs an app's role while a pre hook still runs
// and no object is applied, so this reads the bundle and not the cluster. Faults of the manifests and variables are
// reported where the bundle is applied.
func profileOf(b *wire.Bundle, variables map[string]any) profile {
	p := profile{dependsOn: b.DependsOn}
	values, _ := wire.Resolve(b.Variables, variables)
	var workloads []probation.Role
	for _, manifest := range b.Objects {
		if !wire.Untouched(manifest) {
			_, _ = wire.Fill(manifest, values)
		}
		o := &unstructured.Unstructured{Object: manifest}
		namespace := cmp.Or(o.GetNamespace(), corev1.NamespaceDefault)
		switch cluster.RefOf(o).GroupKind() {
		case "apps/Deployment", "apps/StatefulSet", "apps/DaemonSet", "/Pod":
			workloads = append(workloads, labelledRole(o))
		case "atoll.dev/ClusterVersion":
			p.upgrades = true
		case "/Service":
			p.addService(namespace+"/"+o.GetName(), specOf[corev1.ServiceSpec](o))
		case "networking.k8s.io/Ingress":
			p.addIngress(namespace, specOf[networkingv1.IngressSpec](o))
		case "gateway.networking.k8s.io/HTTPRoute":
			p.addHTTPRoute(namespace, specOf[httpRouteSpec](o))
		}
	}
	if len(workloads) > 0 {
		p.labelled = slices.Max(workloads)
	}
	return p
}

func specOf[T any](o *unstructured.Unstructured) (spec T) {
	data, _ := json.Marshal(o.Object["spec"])
	_ = json.Unmarshal(data, &spec)
	return spec
}

func labelledRole(workload *unstructured.Unstructured) probation.Role {
	ofPods, _, _ := unstructured.NestedString(workload.Object, "spec", "template", "metadata", "labels", need.Label)
	switch need.Of(workload.GetLabels()[need.Label], ofPods) {
	case need.Needed:
		return probation.Needed
	case need.NotNeeded:
		return probation.Unneeded
	}
	return probation.Unknown
}

func (p *profile) addService(name string, spec corev1.ServiceSpec) {
	p.services = append(p.services, name)
	for _, port := range spec.Ports {
		if spec.Type == corev1.ServiceTypeLoadBalancer {
			p.ports = append(p.ports, int(port.Port))
		}
		if port.NodePort != 0 {
			p.ports = append(p.ports, int(port.NodePort))
		}
	}
}

func (p *profile) addIngress(namespace string, spec networkingv1.IngressSpec) {
	add := func(r route, to *networkingv1.IngressBackend) {
		if to != nil && to.Service != nil {
			r.backends = []string{namespace + "/" + to.Service.Name}
			p.routes = append(p.routes, r)
		}
	}
	add(route{}, spec.DefaultBackend)
	for _, rule := range spec.Rules {
		if rule.HTTP == nil {
			continue
		}
		for _, path := range rule.HTTP.Paths {
			exact := path.PathType != nil && *path.PathType == networkingv1.PathTypeExact
			add(route{host: rule.Host, path: path.Path, exact: exact}, &path.Backend)
		}
	}
}

func (p *profile) addHTTPRoute(namespace string, spec httpRouteSpec) {
	if len(spec.Hostnames) == 0 {
		spec.Hostnames = []string{""}
	}
	for _, rule := range spec.Rules {
		var backends []string
		for _, to := range rule.BackendRefs {
			backends = append(backends, cmp.Or(to.Namespace, namespace)+"/"+to.Name)
		}
		if len(rule.Matches) == 0 {
			rule.Matches = []httpRouteMatch{{}}
		}
		for _, host := range spec.Hostnames {
			for _, m := range rule.Matches {
				p.routes = append(p.routes, route{host, m.Path.Value, m.Path.Type == "Exact", backends})
			}
		}
	}
}
