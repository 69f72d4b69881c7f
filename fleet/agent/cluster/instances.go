package cluster

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// IsDefinition reports whether the object is a CustomResourceDefinition.
func (r Ref) IsDefinition() bool {
	return r.GroupKind() == "apiextensions.k8s.io/CustomResourceDefinition"
}

// TerminatingInstances lists the objects of a CRD that are being deleted, whoever has created them. Each has only its
// name, its finalizers and the time of its deletion.
func (c *Cluster) TerminatingInstances(ctx context.Context, definition string) (found []*unstructured.Unstructured, err error) {
	resource := schema.ParseGroupResource(definition)
	kind, err := c.Mapper.KindFor(resource.WithVersion(""))
	if err != nil {
		return nil, ignoreMissing(err)
	}
	list, err := c.metadata.Resource(resource.WithVersion(kind.Version)).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, ignoreMissing(err)
	}
	for i := range list.Items {
		item := &list.Items[i]
		if item.DeletionTimestamp == nil {
			continue
		}
		o := Ref{kind.Group, kind.Version, kind.Kind, item.Namespace, item.Name}.Object()
		o.SetFinalizers(item.Finalizers)
		o.SetDeletionTimestamp(item.DeletionTimestamp)
		found = append(found, o)
	}
	return found, nil
}

// RefsOf names the objects.
func RefsOf(objects []*unstructured.Unstructured) (refs []Ref) {
	for _, o := range objects {
		refs = append(refs, RefOf(o))
	}
	return refs
}
