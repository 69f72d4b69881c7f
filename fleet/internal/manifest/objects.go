package manifest

import (
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

// Objects returns an app's objects for kubectl apply, and the number of values that Hide has replaced in them. The
// namespace that a site would create is among them.
func Objects(v render.View, withHooks bool) (objects []wire.Manifest, hidden int) {
	objects = append([]wire.Manifest{}, v.Objects...)
	if withHooks {
		for _, h := range v.Hooks {
			objects = append(objects, h.Object)
		}
	}
	for i, o := range objects {
		var count int
		objects[i], count = Hide(o)
		hidden += count
	}
	if v.Namespace == nil {
		return objects, hidden
	}
	var namespace unstructured.Unstructured
	if i := slices.IndexFunc(objects, func(o wire.Manifest) bool { return nameOf(o) == "Namespace."+v.Namespace.Name }); i >= 0 {
		namespace.Object = objects[i]
	} else {
		namespace.SetAPIVersion("v1")
		namespace.SetKind("Namespace")
		namespace.SetName(v.Namespace.Name)
		objects = slices.Insert(objects, 0, namespace.Object)
	}
	if len(v.Namespace.Labels) > 0 {
		namespace.SetLabels(labels.Merge(namespace.GetLabels(), v.Namespace.Labels))
	}
	return objects, hidden
}
