package importer

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/marks"
	"github.com/atollhq/atoll/fleet/render/podenv"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// This file compares the new repository with what the old tool applies, and adds what only a rendering can show.

// correctDiffering reports whether any app gives other objects than the old tool, or cannot be rendered. Such an app gets the
// old tool's objects in place of its files, or a task if it has those already.
func (im *importer) correctDiffering(apps []*newApp, outcome Outcome) (found bool) {
	for _, a := range apps {
		rendered, built := outcome.Apps[a.name]
		for _, u := range a.units {
			if a.written && u.skipsCRDs {
				found = u.leaveOutCRDs(rendered, built) || found
			}
			if !a.written || len(u.expected) == 0 {
				continue
			}
			object := ""
			if built {
				object = firstDifference(im.asAtSite(u.expected), rendered.At(u.site))
			}
			switch {
			case u.flattened && object != "":
				u.todo(Compare, "the app gives another %s than the old tool", object)
			case u.flattened:
			case !built:
				u.flatten("atoll cannot build those")
				found = true
			case object != "":
				u.flatten("those give another " + object + " with atoll")
				found = true
			}
		}
	}
	return found
}

func (im *importer) asAtSite(expected []Object) []Object {
	if len(im.open.list) == 0 {
		return expected
	}
	expected = slices.Clone(expected)
	for i, o := range expected {
		expected[i].Data, _ = mapTexts(o.Data, im.withStandIns).(Tree)
	}
	return expected
}

// leaveOutCRDs reports whether it has changed the app.
func (u *unit) leaveOutCRDs(rendered Rendered, built bool) bool {
	if u.skipsCRDs = false; !built {
		u.note("the old tool left out the chart's directory crds, which sites install if there is one")
	}
	for _, name := range rendered.ChartCRDs {
		u.app.Patches = append(u.app.Patches, mergePatch(Tree{"kind": "CustomResourceDefinition", "metadata": Tree{"name": name}}, Tree{"$patch": "delete"}))
	}
	return len(rendered.ChartCRDs) > 0
}

// firstDifference names an object that is missing, surplus or different, or returns "".
func firstDifference(expected []Object, got []Tree) string {
	rest := map[string][]Tree{}
	for _, object := range got {
		name := fmt.Sprint(object["kind"], " ", nameOf(object))
		rest[name] = append(rest[name], object)
	}
	for _, o := range expected {
		name := fmt.Sprint(o.Data["kind"], " ", nameOf(o.Data))
		i := slices.IndexFunc(rest[name], func(object Tree) bool { return sameObject(o.Data, object) })
		if i >= 0 {
			rest[name] = slices.Delete(rest[name], i, i+1)
		} else if marks.HookOf(o.Data) == nil { // some hooks are never installed
			return name
		}
	}
	for _, name := range slices.Sorted(maps.Keys(rest)) {
		if len(rest[name]) > 0 {
			return name
		}
	}
	return ""
}

// sameObject allows for what atoll adds to any object: its namespace and annotations.
func sameObject(want, got Tree) bool {
	want, _ = manifest.Copy(want).(Tree)
	got, _ = manifest.Copy(got).(Tree)
	podenv.Deduplicate(want)
	if get[string](want, "metadata.namespace") == "" || get[string](got, "metadata.namespace") == "" {
		drop(want, "metadata.namespace")
		drop(got, "metadata.namespace")
	}
	for _, object := range []Tree{want, got} {
		maps.DeleteFunc(get[Tree](object, "metadata.annotations"), func(key string, _ any) bool { return strings.HasPrefix(key, "fleet.atoll.dev/") })
		delete(object, "sops")
	}
	return plainText(want) == plainText(got)
}

// plainText is equal for trees that differ only in the types of their values and in empty values. Such differences come
// from YAML, and the plan refuses a wrong type.
func plainText(node any) string {
	children := childrenOf(node)
	if children == nil {
		text := textOf(node)
		if truth, isWord := yaml11Booleans[strings.ToLower(text)]; isWord {
			return truth
		}
		return text
	}
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(children)) {
		if inner := plainText(children[key]); inner != "" {
			fmt.Fprintf(&text, "%q:%d:%s", key, len(inner), inner) // quoting would double at each level
		}
	}
	return text.String()
}

var yaml11Booleans = map[string]string{"yes": "true", "on": "true", "y": "true", "no": "false", "off": "false", "n": "false"}

// removeRepeats leaves an object that two apps of a site apply, as the old tools allow, to the app that has more of it. If each
// has something of its own, the plan reports the conflict.
func removeRepeats(apps []*newApp, outcome Outcome) {
	type holder struct {
		app    *newApp
		unit   *unit
		object Tree
		others int // objects of the app
	}
	holders := map[string][]holder{}
	for _, a := range apps {
		for _, u := range a.units {
			if rendered, built := outcome.Apps[a.name]; built && u.site != "" {
				objects := rendered.At(u.site)
				for _, object := range objects {
					id := manifest.IDOf(object)
					if strings.Contains(id.Group, ".") && !strings.HasSuffix(id.Group, "authorization.k8s.io") && id.Kind != "CustomResourceDefinition" {
						id.Namespace = cmp.Or(id.Namespace, u.app.Namespace, "default") // nothing may say yet whether the kind has one
					}
					if key := fmt.Sprint(u.site, id); marks.HookOf(object) == nil {
						holders[key] = append(holders[key], holder{a, u, object, len(objects) - 1})
					}
				}
			}
		}
	}
	maps.DeleteFunc(holders, func(_ string, all []holder) bool { return len(all) == 1 })
	for _, key := range slices.Sorted(maps.Keys(holders)) {
		keeper := slices.MaxFunc(holders[key], func(a, b holder) int {
			return cmp.Or(len(plainText(a.object))-len(plainText(b.object)), b.others-a.others)
		})
		for _, h := range holders[key] {
			if h.app == keeper.app || h.others == len(h.unit.removals) || plainText(merge(keeper.object, h.object)) != plainText(keeper.object) {
				continue
			}
			p := mergePatch(h.object, Tree{"$patch": "delete"})
			if namespace := get[string](h.object, "metadata.namespace"); namespace != "" {
				p.Target["namespace"] = namespace
			}
			h.unit.removals = append(h.unit.removals, p)
			h.unit.note("%s %s is left to the app %s, which has it too", h.object["kind"], nameOf(h.object), keeper.app.name)
			h.app.waitFor([]*newApp{keeper.app})
		}
	}
}

// removeUnknownKeys takes out of the manifests the keys that the plan refuses, and that the old tool has dropped.
func removeUnknownKeys(apps []*newApp, findings repo.Findings) {
	type place struct{ file, key string }
	lines := map[place][]int{} // one for each object of the file that has the key
	var places []place
	for _, f := range findings {
		if at := (place{f.File, f.Key}); f.Text == "there is no such key" {
			lines[at], places = appendNew(lines[at], f.Line), appendNew(places, at)
		}
	}
	for _, at := range places {
		keys := strings.FieldsFunc(at.key, func(c rune) bool { return strings.ContainsRune(".[]", c) })
		for _, a := range apps {
			for _, u := range a.units {
				holders := slices.DeleteFunc(slices.Clone(u.expected), func(o Object) bool {
					var node any = o.Data
					for _, key := range keys {
						node = childrenOf(node)[key]
					}
					inOwn := isWithin(at.file, a.dir()) && path.Base(o.File) == path.Base(at.file)
					return node == nil || (!inOwn && path.Join(copiedRoot, o.File) != at.file) || !u.dropsUnknownKeys(o.Data)
				})
				if len(holders) != len(lines[at]) { // the key is right in some of them
					continue
				}
				for _, o := range holders {
					u.removals = append(u.removals, patch{Target: targetOf(o.Data), Patch: toYAML([]Tree{{"op": "remove", "path": "/" + strings.Join(keys, "/")}})})
					u.note("a patch removes %s of %s, which Kubernetes does not know", at.key, nameOf(o.Data))
				}
			}
		}
	}
}

// dropsUnknownKeys holds for Rancher Fleet, whose Helm lets the API server drop them. Flux reads the kinds of Kubernetes
// into their Go types, except for roles: see normalize.UnstructuredList in its package ssa.
func (u *unit) dropsUnknownKeys(object Tree) bool {
	kind := schema.FromAPIVersionAndKind(get[string](object, "apiVersion"), get[string](object, "kind"))
	return strings.HasPrefix(u.key, "bundle ") || (u.ofFlux && scheme.Scheme.Recognizes(kind) && kind.Kind != "Role" && kind.Kind != "ClusterRole")
}

// completeApps lets each app wait for those that define its kinds and create its namespaces, which the old tools leave
// to retries. It also vouches for the kinds that the old clusters have from elsewhere.
func completeApps(apps []*newApp, outcome Outcome) {
	providers := map[string][]*newApp{}
	for _, a := range apps {
		for _, object := range outcome.Apps[a.name].Objects {
			switch object["kind"] {
			case "CustomResourceDefinition":
				kind := get[string](object, "spec.group") + "/" + get[string](object, "spec.names.kind")
				providers[kind] = appendNew(providers[kind], a)
			case "Namespace":
				providers[nameOf(object)] = appendNew(providers[nameOf(object)], a)
			}
		}
	}
	for _, namespaces := range []bool{false, true} { // kinds first: of two that form a cycle, theirs matters more
		for _, a := range apps {
			for _, object := range outcome.Apps[a.name].Objects {
				needed := manifest.IDOf(object).Group + "/" + get[string](object, "kind")
				if namespaces {
					needed = get[string](object, "metadata.namespace")
				}
				if !slices.Contains(providers[needed], a) && needed != a.units[0].app.Namespace { // sites create that one
					a.waitFor(providers[needed])
				}
			}
		}
	}
	for _, a := range apps {
		rendered := outcome.Apps[a.name]
		for _, u := range a.units {
			if len(rendered.Unknown) > 0 {
				u.app.APIVersions = appendNew(slices.Clone(u.app.APIVersions), rendered.Unknown...)
				u.note("sites must have the CustomResourceDefinitions of the kinds under apiVersions, which no app that could be rendered defines")
			}
			if len(rendered.References) > 0 {
				u.app.Allow.ClearText = rendered.References
				u.note("the objects under allow.clearText only refer to secrets")
			}
			for _, text := range rendered.Notes {
				u.note("%s", text)
			}
		}
	}
}

// waitFor adds a dependency on the first of some apps that is at all of a's sites, unless that would close a cycle.
func (a *newApp) waitFor(providers []*newApp) {
	for _, on := range providers {
		if a.reaches(on, map[*newApp]bool{}) || on.reaches(a, map[*newApp]bool{}) {
			return
		}
		bySite := map[string]*unit{}
		for _, u := range on.units {
			bySite[u.site] = u
		}
		if len(on.units[0].app.Targets) > 0 || slices.ContainsFunc(a.units, func(u *unit) bool { return bySite[u.site] == nil }) {
			continue
		}
		a.dependsOn = append(a.dependsOn, on)
		for _, u := range a.units {
			u.needs = append(u.needs, bySite[u.site])
		}
		return
	}
}
