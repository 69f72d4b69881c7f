package render

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
)

// hook is an object of a chart that runs at certain events only.
type hook struct {
	*object
	spec wire.Hook
}

// all returns a variant's objects and those of its hooks.
func (v *variant) all() []*object {
	all := slices.Clone(v.objects)
	for _, h := range v.hooks {
		all = append(all, h.object)
	}
	return all
}

// named returns the object to check for a hook with generateName: a site gives it a name for each run.
func (o *object) named() *object {
	prefix := textAt(o.data, "metadata", "generateName")
	isHook := o.hook || (o.rendered != "" && o.annotation(wire.HookAnnotation) != "")
	if prefix == "" || o.id().Name != "" || !isHook {
		return o
	}
	named := *o
	named.prefix = prefix
	named.data, _ = manifest.Copy(o.data).(wire.Manifest)
	named.metadata()["name"] = prefix + "xxxxx"
	return &named
}

func (v *variant) bundleHooks() []wire.Hook {
	var all []wire.Hook
	for _, h := range v.hooks {
		h.spec.Object = h.data
		all = append(all, h.spec)
	}
	return all
}

// dropUninstallHooks takes delete and rollback hooks out of manifests that `helm template` wrote. kubectl would apply them,
// and so run an uninstaller on every site.
func (v *variant) dropUninstallHooks() {
	v.objects = slices.DeleteFunc(v.objects, func(o *object) bool {
		if !wire.UninstallHook(o.data) {
			return false
		}
		v.warnings = append(v.warnings, o.finding(nil, fmt.Sprintf("is left out: it is a %s hook of Helm, and only engine: helm runs hooks at their event",
			o.annotation(wire.HookAnnotation)), "to run it there, add `runHooks: true` to "+v.app.File))
		return true
	})
}
