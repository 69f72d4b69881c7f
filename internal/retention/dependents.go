package retention

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/metadata"

	"github.com/atollhq/atoll/internal/contract/guarded"
)

// Cascade finds the guarded objects that would be deleted together with another one, such as the claims of an
// operator's database. A Cascade caches what it reads, so it serves one decision.
type Cascade struct {
	mapper   meta.RESTMapper
	metadata metadata.Interface
	keeps    func(guarded.Object) bool
	read     map[string]bool                   // namespaces; "" is the whole cluster
	takes    map[guarded.Object]guarded.Object // one guarded object that would go too
}

// NewCascade reads nothing until it is asked about an object that can have such dependents. keeps says which objects of
// the guarded kinds count.
func NewCascade(mapper meta.RESTMapper, client metadata.Interface, keeps func(guarded.Object) bool) *Cascade {
	return &Cascade{mapper: mapper, metadata: client, keeps: keeps, read: map[string]bool{}, takes: map[guarded.Object]guarded.Object{}}
}

// NameOf names a live object.
func NameOf(live *unstructured.Unstructured) guarded.Object {
	gvk := live.GroupVersionKind()
	return guarded.Object{Group: gvk.Group, Kind: gvk.Kind, Namespace: live.GetNamespace(), Name: live.GetName()}
}

// Takes returns a guarded object that deleting live would delete too, if there is one.
func (d *Cascade) Takes(ctx context.Context, live *unstructured.Unstructured) (data guarded.Object, found bool, err error) {
	if !MayCascade(live.Object) {
		return guarded.Object{}, false, nil
	}
	r, namespace := NameOf(live), live.GetNamespace()
	if r.Group == "" && r.Kind == "Namespace" {
		namespace = r.Name
	}
	if !d.read[namespace] {
		for _, kind := range guarded.Kinds() {
			if err := d.readKind(ctx, schema.GroupKind{Group: kind.Group, Kind: kind.Kind}, namespace); err != nil {
				return guarded.Object{}, false, fmt.Errorf("see what would be deleted with %s: %w", r, err)
			}
		}
		d.read[namespace] = true
	}
	data, found = d.takes[r]
	return data, found, nil
}

func (d *Cascade) readKind(ctx context.Context, kind schema.GroupKind, namespace string) error {
	mapping, err := d.mapper.RESTMapping(kind)
	if err != nil || (namespace != "" && !namespaced(mapping)) {
		return ignoreMissing(err)
	}
	list, err := d.metadata.Resource(mapping.Resource).Namespace(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return ignoreMissing(err)
	}
	for i := range list.Items {
		o := &list.Items[i]
		r := guarded.Object{Group: kind.Group, Kind: kind.Kind, Namespace: o.Namespace, Name: o.Name}
		ephemeral := slices.ContainsFunc(o.OwnerReferences, func(by metav1.OwnerReference) bool { return by.Kind == "Pod" })
		if ephemeral || o.DeletionTimestamp != nil || !d.keeps(r) {
			continue
		}
		if err := d.climb(ctx, o, mapping, r); err != nil {
			return err
		}
	}
	return nil
}

// climb notes that data goes with the namespace, the definition and the owners of o.
func (d *Cascade) climb(ctx context.Context, o metav1.Object, mapping *meta.RESTMapping, data guarded.Object) error {
	definition := mapping.Resource.GroupResource().String()
	d.note(guarded.Object{Group: "apiextensions.k8s.io", Kind: "CustomResourceDefinition", Name: definition}, data)
	d.note(guarded.Object{Kind: "Namespace", Name: o.GetNamespace()}, data)
	for _, by := range o.GetOwnerReferences() {
		if err := d.climbTo(ctx, by, o.GetNamespace(), data); ignoreMissing(err) != nil {
			return err
		}
	}
	return nil
}

func (d *Cascade) climbTo(ctx context.Context, by metav1.OwnerReference, namespace string, data guarded.Object) error {
	kind := schema.FromAPIVersionAndKind(by.APIVersion, by.Kind).GroupKind()
	mapping, err := d.mapper.RESTMapping(kind)
	if err != nil {
		return err
	}
	if !namespaced(mapping) {
		namespace = ""
	}
	if !d.note(guarded.Object{Group: kind.Group, Kind: kind.Kind, Namespace: namespace, Name: by.Name}, data) {
		return nil // which also ends a cycle of owners
	}
	owner, err := d.metadata.Resource(mapping.Resource).Namespace(namespace).Get(ctx, by.Name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	return d.climb(ctx, owner, mapping, data)
}

func (d *Cascade) note(holder, data guarded.Object) (first bool) {
	if _, known := d.takes[holder]; known {
		return false
	}
	d.takes[holder] = data
	return true
}

func namespaced(m *meta.RESTMapping) bool { return m.Scope.Name() == meta.RESTScopeNameNamespace }

func ignoreMissing(err error) error {
	if apierrors.IsNotFound(err) || meta.IsNoMatchError(err) {
		return nil
	}
	return err
}
