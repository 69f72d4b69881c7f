package cluster

import (
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Ref names an object of the cluster.
type Ref struct {
	Group     string `json:"g,omitempty"`
	Version   string `json:"v"`
	Kind      string `json:"k"`
	Namespace string `json:"ns,omitempty"`
	Name      string `json:"n"`
}

// Same tells objects apart; the version of the API in which they were written does not.
func (r Ref) Same() Ref { r.Version = ""; return r }

// Is reports whether two refs name the same object.
func (r Ref) Is(other Ref) bool { return r.Same() == other.Same() }

// GroupKind returns the kind with its group, as "apps/Deployment" or "/Secret".
func (r Ref) GroupKind() string { return r.Group + "/" + r.Kind }

func (r Ref) IsClaim() bool { return r.GroupKind() == "/PersistentVolumeClaim" }

func (r Ref) Wire() wire.Object {
	return wire.Object{Group: r.Group, Kind: r.Kind, Namespace: r.Namespace, Name: r.Name}
}

func (r Ref) GVK() schema.GroupVersionKind {
	return schema.GroupVersionKind{Group: r.Group, Version: r.Version, Kind: r.Kind}
}

// String is how people name the object.
func (r Ref) String() string {
	if r.Namespace == "" {
		return r.Kind + "/" + r.Name
	}
	return r.Kind + "/" + r.Namespace + "/" + r.Name
}

func (r Ref) Object() *unstructured.Unstructured {
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(r.GVK())
	o.SetNamespace(r.Namespace)
	o.SetName(r.Name)
	return o
}

// HasPods tells whether an object is a workload, whose pods know why it is not well.
func (r Ref) HasPods() bool {
	switch r.Group + "/" + r.Kind {
	case "apps/Deployment", "apps/StatefulSet", "apps/DaemonSet", "batch/Job":
		return true
	}
	return false
}

func (r Ref) IsConfig() bool { return r.GroupKind() == "/ConfigMap" || r.GroupKind() == "/Secret" }

// Rolls reports whether an object replaces its pods when its pod template changes.
func (r Ref) Rolls() bool { return r.Group == "apps" && r.HasPods() }

func RefOf(o *unstructured.Unstructured) Ref {
	gvk := o.GroupVersionKind()
	return Ref{gvk.Group, gvk.Version, gvk.Kind, o.GetNamespace(), o.GetName()}
}

// Union is what there may be while the second is put in the place of the first.
func Union(a, b []Ref) []Ref {
	seen := map[Ref]bool{}
	var out []Ref
	for _, r := range slices.Concat(b, a) { // the newer version of the API counts
		if !seen[r.Same()] {
			seen[r.Same()] = true
			out = append(out, r)
		}
	}
	return out
}

func IsJob(o *unstructured.Unstructured) bool {
	gvk := o.GroupVersionKind()
	return gvk.Group == batchv1.GroupName && gvk.Kind == "Job"
}
