package cluster

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/retention"
)

// Cascade finds the guarded objects that would be deleted together with another one, such as the claims of an
// operator's database. A Cascade caches what it reads, so it serves one decision.
type Cascade struct {
	c      *Cluster
	guards wire.Guards
	read   map[string]bool // namespaces; "" is the whole cluster
	takes  map[Ref]Ref     // by Ref.Same: one guarded object that would go too
}

// Cascade reads nothing until it is asked about an object that can have such dependents.
func (c *Cluster) Cascade(guards wire.Guards) *Cascade {
	return &Cascade{c: c.Site(), guards: guards, read: map[string]bool{}, takes: map[Ref]Ref{}}
}

// Takes returns a guarded object that deleting live would delete too, if there is one.
func (d *Cascade) Takes(ctx context.Context, live *unstructured.Unstructured) (guarded Ref, found bool, err error) {
	if !retention.MayCascade(live.Object) {
		return Ref{}, false, nil
	}
	r, namespace := RefOf(live), live.GetNamespace()
	if r.GroupKind() == "/Namespace" {
		namespace = r.Name
	}
	if !d.read[namespace] {
		for _, kind := range wire.GuardedGroupKinds() {
			if err := d.readKind(ctx, schema.GroupKind{Group: kind.Group, Kind: kind.Kind}, namespace); err != nil {
				return Ref{}, false, fmt.Errorf("see what would be deleted with %s: %w", r, err)
			}
		}
		d.read[namespace] = true
	}
	guarded, found = d.takes[r.Same()]
	return guarded, found, nil
}

func (d *Cascade) readKind(ctx context.Context, kind schema.GroupKind, namespace string) error {
	mapping, err := d.c.Mapper.RESTMapping(kind)
	if err != nil || (namespace != "" && !namespaced(mapping)) {
		return ignoreMissing(err)
	}
	list, err := d.c.metadata.Resource(mapping.Resource).Namespace(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return ignoreMissing(err)
	}
	for i := range list.Items {
		o := &list.Items[i]
		r := Ref{Group: kind.Group, Kind: kind.Kind, Namespace: o.Namespace, Name: o.Name}
		ephemeral := slices.ContainsFunc(o.OwnerReferences, func(by metav1.OwnerReference) bool { return by.Kind == "Pod" })
		if ephemeral || o.DeletionTimestamp != nil || d.guards.Keeps(r.Wire(), false) == "" {
			continue
		}
		if err := d.climb(ctx, o, mapping, r); err != nil {
			return err
		}
	}
	return nil
}

// climb notes that guarded goes with the namespace, the definition and the owners of o.
func (d *Cascade) climb(ctx context.Context, o metav1.Object, mapping *meta.RESTMapping, guarded Ref) error {
	definition := mapping.Resource.GroupResource().String()
	d.note(Ref{Group: "apiextensions.k8s.io", Kind: "CustomResourceDefinition", Name: definition}, guarded)
	d.note(Ref{Kind: "Namespace", Name: o.GetNamespace()}, guarded)
	for _, by := range o.GetOwnerReferences() {
		if err := d.climbTo(ctx, by, o.GetNamespace(), guarded); ignoreMissing(err) != nil {
			return err
		}
	}
	return nil
}

func (d *Cascade) climbTo(ctx context.Context, by metav1.OwnerReference, namespace string, guarded Ref) error {
	kind := schema.FromAPIVersionAndKind(by.APIVersion, by.Kind).GroupKind()
	mapping, err := d.c.Mapper.RESTMapping(kind)
	if err != nil {
		return err
	}
	if !namespaced(mapping) {
		namespace = ""
	}
	if !d.note(Ref{Group: kind.Group, Kind: kind.Kind, Namespace: namespace, Name: by.Name}, guarded) {
		return nil // which also ends a cycle of owners
	}
	owner, err := d.c.metadata.Resource(mapping.Resource).Namespace(namespace).Get(ctx, by.Name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	return d.climb(ctx, owner, mapping, guarded)
}

func (d *Cascade) note(holder, guarded Ref) (first bool) {
	if _, known := d.takes[holder]; known {
		return false
	}
	d.takes[holder] = guarded
	return true
}

func namespaced(m *meta.RESTMapping) bool { return m.Scope.Name() == meta.RESTScopeNameNamespace }

func ignoreMissing(err error) error {
	if apierrors.IsNotFound(err) || meta.IsNoMatchError(err) {
		return nil
	}
	return err
}
