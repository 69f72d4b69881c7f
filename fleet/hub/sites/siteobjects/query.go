package siteobjects

import (
	"cmp"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Query says where to look for an app's objects.
type Query struct {
	App string
	// Bundles has the bundle that the site runs, then the one that it is changing to. It may be empty.
	Bundles []*wire.Bundle
	// Assigned has the site's variables. It is nil if the hub does not know them.
	Assigned *wire.App
	// Namespaces are set if the user may list only those.
	Namespaces []string
}

var (
	pods         = schema.GroupVersionKind{Version: "v1", Kind: "Pod"}
	secrets      = schema.GroupVersionKind{Version: "v1", Kind: "Secret"}
	configMaps   = schema.GroupVersionKind{Version: "v1", Kind: "ConfigMap"}
	services     = schema.GroupVersionKind{Version: "v1", Kind: "Service"}
	claims       = schema.GroupVersionKind{Version: "v1", Kind: "PersistentVolumeClaim"}
	deployments  = schema.GroupVersionKind{Group: "apps", Version: "v1", Kind: "Deployment"}
	replicaSets  = schema.GroupVersionKind{Group: "apps", Version: "v1", Kind: "ReplicaSet"}
	statefulSets = schema.GroupVersionKind{Group: "apps", Version: "v1", Kind: "StatefulSet"}
	daemonSets   = schema.GroupVersionKind{Group: "apps", Version: "v1", Kind: "DaemonSet"}
	jobs         = schema.GroupVersionKind{Group: "batch", Version: "v1", Kind: "Job"}
	cronJobs     = schema.GroupVersionKind{Group: "batch", Version: "v1", Kind: "CronJob"}
	ingresses    = schema.GroupVersionKind{Group: "networking.k8s.io", Version: "v1", Kind: "Ingress"}
	definitions  = schema.GroupVersionKind{Group: "apiextensions.k8s.io", Version: "v1", Kind: "CustomResourceDefinition"}

	commonKinds = []schema.GroupVersionKind{
		deployments, statefulSets, daemonSets, jobs, cronJobs, pods, services, ingresses, claims, configMaps,
	}
)

// ref names an object that the site should have. Without a name, it only says where to look.
type ref struct {
	kind            schema.GroupVersionKind
	namespace, name string
}

func (r ref) key() string { return r.kind.GroupKind().String() + "/" + r.namespace + "/" + r.name }

func refOf(o *unstructured.Unstructured) ref {
	return ref{o.GroupVersionKind(), o.GetNamespace(), o.GetName()}
}

func (q Query) refs() (refs []ref) {
	if len(q.Bundles) == 0 {
		for _, kind := range commonKinds {
			refs = append(refs, q.anywhere(kind)...)
		}
	}
	for i, b := range q.Bundles {
		var values map[string]any
		if q.Assigned != nil {
			values, _ = wire.Resolve(b.Variables, q.Assigned.Variables) // place handles a variable without a value
		}
		for _, manifest := range b.Objects {
			refs = append(refs, q.place(manifest, values, i == 0)...)
		}
		for _, hook := range b.Hooks {
			refs = append(refs, q.place(hook.Object, values, false)...)
		}
	}
	return refs
}

// place says where a manifest's object is. The result has a name only if the object's absence would be a fault.
func (q Query) place(manifest wire.Manifest, values map[string]any, expected bool) []ref {
	r := refOf(&unstructured.Unstructured{Object: manifest})
	r.namespace, r.name = fill(cmp.Or(r.namespace, metav1.NamespaceDefault), values), fill(r.name, values)
	if r.namespace == "" {
		return q.anywhere(r.kind)
	}
	if !expected || r.kind == jobs { // a finished Job may have been deleted
		r.name = ""
	}
	return []ref{r}
}

// fill returns "" if a variable in the text has no known value.
func fill(text string, values map[string]any) string {
	filled, err := wire.Fill(text, values)
	text = fmt.Sprint(filled)
	if err != nil || strings.Contains(text, "${") {
		return ""
	}
	return text
}

func (q Query) anywhere(kind schema.GroupVersionKind) (refs []ref) {
	if len(q.Namespaces) == 0 {
		return []ref{{kind: kind}}
	}
	for _, namespace := range q.Namespaces {
		refs = append(refs, ref{kind: kind, namespace: namespace})
	}
	return refs
}

// search is one list request. An empty namespace means all.
type search struct {
	kind                schema.GroupVersionKind
	namespace, selector string
}

// dependentsOf returns the searches that find what an object owns. Those objects lack the app's label.
func dependentsOf(o *unstructured.Unstructured) (searches []search) {
	var kinds []schema.GroupVersionKind
	selector := ""
	switch kind := o.GroupVersionKind(); {
	case kind == deployments:
		kinds, selector = append(kinds, replicaSets, pods), selectorOf(o)
	case kind == statefulSets:
		kinds, selector = append(kinds, claims, pods), selectorOf(o)
	case kind == daemonSets, kind == replicaSets, kind == jobs:
		kinds, selector = append(kinds, pods), selectorOf(o)
	case kind == cronJobs:
		return []search{{jobs, o.GetNamespace(), ""}, {pods, o.GetNamespace(), "job-name"}}
	case isCustom(kind.Group) && o.GetNamespace() != "": // an operator may run workloads for the object
		kinds = append(kinds, deployments, replicaSets, statefulSets, jobs, pods, claims)
	}
	for _, kind := range kinds {
		searches = append(searches, search{kind, o.GetNamespace(), selector})
	}
	return searches
}

func isCustom(group string) bool {
	return strings.Contains(group, ".") && !strings.HasSuffix(group, "k8s.io") && !strings.HasSuffix(group, "atoll.dev")
}

// selectorOf only spares the uplink, because owner references decide. So it may ignore matchExpressions.
func selectorOf(o *unstructured.Unstructured) string {
	set, _, _ := unstructured.NestedStringMap(o.Object, "spec", "selector", "matchLabels")
	return labels.Set(set).String()
}
