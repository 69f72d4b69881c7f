package render

import (
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/internal/contract/settings"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// needsVolumesLevel reports whether only a site of level wire.CapabilityVolumes acts on an object.
func needsVolumesLevel(o *object) bool {
	switch {
	case o.is("storage.k8s.io", "StorageClass"):
		return textAt(o.data, "provisioner") == volumeapi.DriverName
	case o.is(settings.Group, settings.Kind):
		return dryrun.At(o.data, []string{"spec", "backups"}) != nil
	}
	return namesClass(o.data, volumeapi.ClassName)
}

// setsCopies reports whether an object is a class with a parameter that sites before 0.4 refuse.
func setsCopies(o *object) bool {
	return o.is("storage.k8s.io", "StorageClass") && textAt(o.data, "provisioner") == volumeapi.DriverName &&
		dryrun.At(o.data, []string{"parameters", "copies"}) != nil
}

// usesCopies returns a test for such classes and for the objects that name one, whichever app brings the class.
func (w *work) usesCopies() func(*object) bool {
	var classes []string
	for _, v := range w.variants {
		for _, o := range v.objects {
			if setsCopies(o) && !slices.Contains(classes, o.id().Name) {
				classes = append(classes, o.id().Name)
			}
		}
	}
	return func(o *object) bool {
		return setsCopies(o) || slices.ContainsFunc(classes, func(class string) bool { return namesClass(o.data, class) })
	}
}

// namesClass searches all depths, because operators' kinds and ephemeral volumes name a class too.
func namesClass(node any, class string) bool {
	switch x := node.(type) {
	case map[string]any:
		for key, child := range x {
			if ((key == "storageClassName" || key == "storageClass" || key == "atoll.dev/migrate-to") && child == class) || namesClass(child, class) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(x, func(child any) bool { return namesClass(child, class) })
	}
	return false
}

// withClassesOf returns an object as a site applies it over another: a claim or template that moves to or from the class
// replicated or automatic keeps the class that it has.
func withClassesOf(before, after map[string]any) map[string]any {
	if len(manifest.Claims(after)) == 0 {
		return after
	}
	after, _ = manifest.Copy(after).(map[string]any)
	for _, claim := range manifest.Claims(after) {
		for _, old := range manifest.Claims(before) {
			sameClaim := textAt(old, "metadata", "name") == textAt(claim, "metadata", "name")
			classes := []string{manifest.ClassOf(old), manifest.ClassOf(claim)}
			if !sameClaim || (!slices.Contains(classes, volumeapi.ClassName) && !slices.Contains(classes, volumeapi.AutomaticClass)) {
				continue
			}
			unstructured.RemoveNestedField(claim, "spec", "storageClassName")
			if spec, ok := claim["spec"].(map[string]any); ok && manifest.ClassOf(old) != "" {
				spec["storageClassName"] = manifest.ClassOf(old)
			}
		}
	}
	return after
}
