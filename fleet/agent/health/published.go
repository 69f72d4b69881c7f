package health

import (
	"context"
	"fmt"
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Serving lists the Services that have ready pods, are published, and are among refs or select a workload among them.
// A Service is published by its type, an external address, an Ingress or a route.
func Serving(ctx context.Context, c *cluster.Cluster, refs []cluster.Ref) (all []records.Service, err error) {
	namespaces := sets.New[string]()
	for _, r := range refs {
		if r.Rolls() || r.GroupKind() == "/Service" {
			namespaces.Insert(r.Namespace)
		}
	}
	for _, namespace := range sets.List(namespaces) {
		var services corev1.ServiceList
		if err := c.Client.List(ctx, &services, client.InNamespace(namespace)); err != nil {
			return nil, err
		}
		for _, service := range services.Items {
			found, err := servingFor(ctx, c, &service, refs)
			if err != nil {
				return nil, err
			}
			if found != nil {
				all = append(all, *found)
			}
		}
	}
	return all, nil
}

func servingFor(ctx context.Context, c *cluster.Cluster, service *corev1.Service, refs []cluster.Ref) (*records.Service, error) {
	if !isJudged(service) {
		return nil, nil
	}
	if published, err := isPublished(ctx, c, service); err != nil || !published {
		return nil, err
	}
	b, err := backendsOf(ctx, c, service)
	among := func(r cluster.Ref) bool { return slices.ContainsFunc(refs, r.Is) }
	own := among(serviceRef(service.Namespace, service.Name))
	if err != nil || b.ready == 0 || (!own && !slices.ContainsFunc(b.workloads, among)) {
		return nil, err
	}
	return &records.Service{
		Namespace: service.Namespace, Name: service.Name, Selector: service.Spec.Selector, ByTemplate: len(b.workloads) > 0, Foreign: !own,
	}, nil
}

func serviceRef(namespace, name string) cluster.Ref {
	return cluster.Ref{Version: "v1", Kind: "Service", Namespace: namespace, Name: name}
}

// StillServing judges a Service that was Serving before a release whose workloads have started. It is degraded if
// waiting cannot help. The pods of another app or of an operator may only be restarting, or electing a primary.
func StillServing(ctx context.Context, c *cluster.Cluster, was records.Service, release []cluster.Ref) Verdict {
	var service corev1.Service
	var b backends
	r := serviceRef(was.Namespace, was.Name)
	err := client.IgnoreNotFound(c.Client.Get(ctx, client.ObjectKey{Namespace: r.Namespace, Name: r.Name}, &service))
	changed := !maps.Equal(was.Selector, service.Spec.Selector)
	// Neither a Service that leaves the app nor another app's mistake fails this release.
	judged := isJudged(&service) && (slices.ContainsFunc(release, r.Is) || (was.Foreign && !changed))
	if judged {
		b, err = backendsOf(ctx, c, &service)
	}
	switch {
	case err != nil:
		return Verdict{wire.StateProgressing, fmt.Sprintf("%s cannot be read: %s", r, message.Shorten(err))}
	case !judged, b.ready > 0, len(b.workloads) > 0 && b.scaledToZero == len(b.workloads):
		return Verdict{State: wire.StateHealthy}
	}
	text := fmt.Sprintf("%s is published and had ready pods, but its selector %s now matches ", r, labels.Set(service.Spec.Selector))
	if b.pods+len(b.workloads) == 0 && (was.ByTemplate || changed) {
		return Verdict{wire.StateDegraded, text + "no pod; correct the selector or the pods' labels"}
	}
	return Verdict{wire.StateProgressing, text + "no ready pod"}
}

// isJudged is false for a Service that selects no pods, or is exempt from health.
func isJudged(service *corev1.Service) bool {
	off := service.Annotations[annotationHealth] == "off" || service.Labels[annotationHealth] == "off"
	return !off && len(service.Spec.Selector) > 0 && service.Spec.Type != corev1.ServiceTypeExternalName
}

// backends are what a Service's selector matches. A workload matches by its pod template.
type backends struct {
	pods, ready, scaledToZero int
	workloads                 []cluster.Ref
}

func backendsOf(ctx context.Context, c *cluster.Cluster, service *corev1.Service) (b backends, err error) {
	var pods corev1.PodList
	if err := c.Client.List(ctx, &pods, client.InNamespace(service.Namespace), client.MatchingLabels(service.Spec.Selector)); err != nil {
		return b, err
	}
	for _, p := range pods.Items {
		if p.DeletionTimestamp != nil || p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
			continue
		}
		b.pods++
		if ready, _ := Readiness(&p); ready {
			b.ready++
		}
	}
	for _, kind := range []string{"Deployment", "StatefulSet", "DaemonSet"} {
		workloads, err := listIn(ctx, c, service.Namespace, appsv1.SchemeGroupVersion.WithKind(kind))
		if err != nil {
			return b, err
		}
		for _, o := range workloads {
			template, _, _ := unstructured.NestedStringMap(o.Object, "spec", "template", "metadata", "labels")
			if !labels.SelectorFromSet(service.Spec.Selector).Matches(labels.Set(template)) {
				continue
			}
			b.workloads = append(b.workloads, cluster.RefOf(&o))
			wanted, has, _ := unstructured.NestedInt64(o.Object, "spec", "replicas")
			if !has {
				wanted, _, _ = unstructured.NestedInt64(o.Object, "status", "desiredNumberScheduled")
			}
			if wanted == 0 {
				b.scaledToZero++
			}
		}
	}
	return b, nil
}

func isPublished(ctx context.Context, c *cluster.Cluster, service *corev1.Service) (bool, error) {
	if spec := service.Spec; spec.Type == corev1.ServiceTypeLoadBalancer || spec.Type == corev1.ServiceTypeNodePort || len(spec.ExternalIPs) > 0 {
		return true, nil
	}
	gateway := schema.GroupVersion{Group: "gateway.networking.k8s.io", Version: "v1"}
	for _, kind := range []schema.GroupVersionKind{networkingv1.SchemeGroupVersion.WithKind("Ingress"), gateway.WithKind("HTTPRoute"), gateway.WithKind("GRPCRoute")} {
		routes, err := listIn(ctx, c, service.Namespace, kind)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(routes, func(route unstructured.Unstructured) bool { return LeadsTo(&route, service.Name) }) {
			return true, nil
		}
	}
	return false, nil
}

// LeadsTo reports whether an Ingress or a route names a Service of its namespace.
func LeadsTo(route *unstructured.Unstructured, service string) bool {
	spec, _ := route.Object["spec"].(wire.Manifest)
	return hasName(spec["rules"], service) || hasName(spec["defaultBackend"], service)
}

// hasName reports whether some field `name` in a tree has that value, as the backends of all kinds of routes do.
func hasName(tree any, name string) bool {
	switch tree := tree.(type) {
	case wire.Manifest:
		for key, child := range tree {
			if (key == "name" && child == name) || hasName(child, name) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(tree, func(child any) bool { return hasName(child, name) })
	}
	return false
}

// listIn returns nothing for a kind that the site lacks.
func listIn(ctx context.Context, c *cluster.Cluster, namespace string, kind schema.GroupVersionKind) ([]unstructured.Unstructured, error) {
	var list unstructured.UnstructuredList
	list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	err := c.Client.List(ctx, &list, client.InNamespace(namespace))
	if meta.IsNoMatchError(err) {
		return nil, nil
	}
	return list.Items, client.IgnoreNotFound(err)
}
