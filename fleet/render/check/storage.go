package check

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// storageProblem is why a claim would stay Pending at a site.
type storageProblem struct {
	at        []string
	text, try string
	// doubtful is set if the problem rests on nothing but the repository's silence about a class.
	doubtful bool
}

// storageClasses says, for each class that claims may name, whether atoll's driver serves all its volumes.
type storageClasses map[string]bool

// checkStorage finds claims and classes from which no site can make a volume. An object that the previous release has
// already gets only a warning, because its sites may have a class of their own under that name.
func (c *Commit) checkStorage() {
	classes := storageClassesOf(c.Variants)
	doubted := func(o *Object) bool { return len(classes.problems(o)) > 0 }
	if c.Platform != nil && slices.ContainsFunc(c.Variants, func(v *Variant) bool { return slices.ContainsFunc(v.Objects, doubted) }) {
		classes = storageClassesOf(slices.Concat(c.Variants, c.Platform()))
	}
	if c.Fleet.Owner != nil {
		delete(classes, localClass) // no remedy may offer a class that teams cannot use
		delete(classes, volumeapi.AutomaticClass)
	}
	for _, v := range c.Variants {
		for _, o := range v.Objects {
			if o.annotation(manifest.SchemaAnnotation) == "off" || o.Allowed {
				continue
			}
			for _, p := range classes.problems(o) {
				if f := o.NamedFinding(p.at, p.text, p.try); p.doubtful || c.Step.released(v.App.Name, o.id()) {
					c.warnOf(f)
				} else {
					c.refuseOnce(f)
				}
			}
		}
	}
}

// storageClassesOf takes all apps together, so that the labels of one site cannot block a push.
func storageClassesOf(variants []*Variant) storageClasses {
	classes := storageClasses{localClass: false, volumeapi.ClassName: true, volumeapi.AutomaticClass: true}
	note := func(name, driver string) {
		ours, known := classes[name]
		classes[name] = driver == volumeapi.DriverName && (ours || !known)
	}
	for _, v := range variants {
		for _, o := range v.Objects {
			if o.is("storage.k8s.io", "StorageClass") {
				note(o.id().Name, manifest.Text(o.Data, "provisioner"))
			} else if o.is("", "PersistentVolume") && manifest.ClassOf(o.Data) != "" { // binds by name, without a StorageClass
				note(manifest.ClassOf(o.Data), manifest.Text(o.Data, "spec", "csi", "driver"))
			}
		}
	}
	return classes
}

func (classes storageClasses) problems(o *Object) (problems []storageProblem) {
	if o.is("storage.k8s.io", "StorageClass") && manifest.Text(o.Data, "provisioner") == volumeapi.DriverName {
		return parameterProblems(o)
	}
	for _, at := range claimPaths(o) {
		at = append(at, "spec")
		switch name := manifest.Text(dryrun.At(o.Data, at), "storageClassName"); {
		case name == "" || manifest.HasHoles(name):
		case classes[name]:
			problems = append(problems, replicatedClaimProblems(o, at)...)
		default:
			problems = append(problems, classes.nameProblems(name, append(at, "storageClassName"))...)
		}
	}
	return problems
}

// claimPaths returns where an object is a claim or has a template for one.
func claimPaths(o *Object) (paths [][]string) {
	if o.is("", "PersistentVolumeClaim") {
		return [][]string{nil}
	}
	each := func(list []string, within ...string) {
		items, _ := dryrun.At(o.Data, list).([]any)
		for i := range items {
			paths = append(paths, slices.Concat(list, []string{strconv.Itoa(i)}, within))
		}
	}
	if o.is("apps", "StatefulSet") {
		each([]string{"spec", "volumeClaimTemplates"})
	}
	each([]string{"spec", "template", "spec", "volumes"}, "ephemeral", "volumeClaimTemplate")
	return paths
}

func (classes storageClasses) nameProblems(name string, at []string) []storageProblem {
	names := slices.Sorted(maps.Keys(classes))
	if slices.Contains(names, name) || manifest.HasHoles(fmt.Sprint(names)) {
		return nil
	}
	p := storageProblem{at: at, text: fmt.Sprintf("the StorageClass %q is not built in, and no app brings it", name)}
	use := fmt.Sprintf("use one of %q", names)
	if near := config.Nearest(name, names); near != "" {
		use = fmt.Sprintf("write %q", near)
	} else {
		p.doubtful = true
	}
	p.try = fmt.Sprintf("%s; if sites have that class from elsewhere, annotate the object with `%s: \"off\"`", use, manifest.SchemaAnnotation)
	return []storageProblem{p}
}

// replicatedClaimProblems is what the site's provisioner would say in an event of the claim whose spec is at a path.
func replicatedClaimProblems(o *Object, at []string) (problems []storageProblem) {
	var spec corev1.PersistentVolumeClaimSpec
	data, _ := manifest.Copy(dryrun.At(o.Data, at)).(wire.Manifest)
	maps.DeleteFunc(data, func(_ string, value any) bool { return manifest.HasHoles(value) })
	if !manifest.Convert(data, &spec) {
		return nil // the schema check reports that
	}
	add := func(text, try string, key ...string) {
		problems = append(problems, storageProblem{at: slices.Concat(at, key), text: text, try: try})
	}
	for _, mode := range spec.AccessModes {
		if mode != corev1.ReadWriteOnce && mode != corev1.ReadWriteOncePod {
			add(fmt.Sprintf("a replicated volume is mounted on one node at a time and cannot be %s", mode),
				"ask for ReadWriteOnce or ReadWriteOncePod", "accessModes")
		}
	}
	if mode := spec.VolumeMode; mode != nil && *mode != corev1.PersistentVolumeFilesystem {
		add(fmt.Sprintf("a replicated volume is a file system and cannot have volumeMode %s", *mode),
			"ask for volumeMode Filesystem", "volumeMode")
	}
	if request := spec.Resources.Requests.Storage(); request.CmpInt64(volumeapi.MaxSizeBytes) > 0 {
		add(fmt.Sprintf("a replicated volume cannot have %s", request),
			fmt.Sprintf("request at most %dTi", volumeapi.MaxSizeBytes>>40), "resources", "requests", "storage")
	}
	return problems
}

func parameterProblems(class *Object) (problems []storageProblem) {
	parameters, _ := class.Data["parameters"].(wire.Manifest)
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		value, _ := parameters[name].(string)
		if _, err := volumeapi.ParseParameters(map[string]string{name: value}); err != nil && !manifest.HasHoles(value) {
			problems = append(problems, storageProblem{at: []string{"parameters", name}, text: err.Error(), try: remedy.Of(err)})
		}
	}
	var all map[string]string
	mode := manifest.Text(class.Data, "volumeBindingMode")
	if len(problems) > 0 || manifest.HasHoles(parameters) || manifest.HasHoles(mode) || !manifest.Convert(parameters, &all) {
		return problems
	}
	parsed, err := volumeapi.ParseParameters(all)
	if err == nil {
		err = parsed.CheckBindingMode(mode)
	}
	if err != nil {
		problems = append(problems, storageProblem{at: []string{"parameters", "copies"}, text: err.Error(), try: remedy.Of(err)})
	}
	return problems
}
