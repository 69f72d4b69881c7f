package snapshots

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
)

const fieldManager = "atoll-volume-snapshots"

// kind is a typed client on top of the dynamic one. Upstream's generated clientset would register its scheme, and that
// of group snapshots, in every atoll process.
type kind[T any] struct{ client dynamic.ResourceInterface }

func resourceOf(plural string) schema.GroupVersionResource {
	return snapshotv1.SchemeGroupVersion.WithResource(plural)
}

func typeOf(name string) metav1.TypeMeta {
	return metav1.TypeMeta{APIVersion: snapshotv1.SchemeGroupVersion.String(), Kind: name}
}

func (c *Controller) snapshots(namespace string) kind[snapshotv1.VolumeSnapshot] {
	return kind[snapshotv1.VolumeSnapshot]{c.Client.Resource(resourceOf("volumesnapshots")).Namespace(namespace)}
}

func (c *Controller) contents() kind[snapshotv1.VolumeSnapshotContent] {
	return kind[snapshotv1.VolumeSnapshotContent]{c.Client.Resource(resourceOf("volumesnapshotcontents"))}
}

func (c *Controller) classes() kind[snapshotv1.VolumeSnapshotClass] {
	return kind[snapshotv1.VolumeSnapshotClass]{c.Client.Resource(resourceOf("volumesnapshotclasses"))}
}

func decode[T any](object *unstructured.Unstructured, err error) (*T, error) {
	if err != nil {
		return nil, err
	}
	typed := new(T)
	return typed, runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, typed)
}

func (k kind[T]) get(ctx context.Context, name string) (*T, error) {
	return decode[T](k.client.Get(ctx, name, metav1.GetOptions{}))
}

func (k kind[T]) list(ctx context.Context) ([]*T, error) {
	list, err := k.client.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}
	objects := make([]*T, len(list.Items))
	for i := range list.Items {
		if objects[i], err = decode[T](&list.Items[i], nil); err != nil {
			return nil, err
		}
	}
	return objects, nil
}

func (k kind[T]) create(ctx context.Context, object *T) (*T, error) {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
	if err != nil {
		return nil, err
	}
	return decode[T](k.client.Create(ctx, &unstructured.Unstructured{Object: fields}, metav1.CreateOptions{FieldManager: fieldManager}))
}

// set replaces one field, unless the object has changed since it was read, and updates the object's resource version.
func (k kind[T]) set(ctx context.Context, object metav1.Object, path string, value any, subresource ...string) error {
	encoded, err := json.Marshal(value)
	if err != nil {
		return err
	}
	patch := fmt.Appendf(nil, `[{"op": "replace", "path": "/metadata/resourceVersion", "value": %q}, {"op": "add", "path": %q, "value": %s}]`,
		object.GetResourceVersion(), path, encoded)
	patched, err := k.client.Patch(ctx, object.GetName(), types.JSONPatchType, patch, metav1.PatchOptions{FieldManager: fieldManager}, subresource...)
	if err == nil {
		object.SetResourceVersion(patched.GetResourceVersion())
	}
	return err
}

func (k kind[T]) addFinalizer(ctx context.Context, object metav1.Object, name string) error {
	if slices.Contains(object.GetFinalizers(), name) {
		return nil
	}
	return k.set(ctx, object, "/metadata/finalizers", append(object.GetFinalizers(), name))
}

func (k kind[T]) removeFinalizer(ctx context.Context, object metav1.Object, name string) error {
	return k.set(ctx, object, "/metadata/finalizers", slices.DeleteFunc(object.GetFinalizers(), func(f string) bool { return f == name }))
}
