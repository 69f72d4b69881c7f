package importer

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/marks"
	"github.com/atollhq/atoll/fleet/render/podenv"
)

// This file compares the new repository with what the old tool applies, and adds what only a rendering can show.

// flattenDiffering reports whether any app gives other objects than the old tool, or cannot be rendered. Such an app
// gets the old tool's objects in place of its files.
func flattenDiffering(apps []*newApp, outcome Outcome) (found bool) {
	for _, a := range apps {
		rendered, built := outcome.Apps[a.name]
		for _, u := range a.units {
			if !a.written || u.flattened || len(u.expected) == 0 {
				continue
			}
			if !built {
				u.flatten("atoll's kustomize cannot build those")
			} else if object := firstDifference(u.expected, rendered.At(u.site)); object != "" {
				u.flatten("those give another " + object + " with atoll")
			}
			found = found || u.flattened
		}
	}
	return found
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
			fmt.Fprintf(&text, "%q:%q", key, inner)
		}
	}
	return text.String()
}

var yaml11Booleans = map[string]string{"yes": "true", "on": "true", "y": "true", "no": "false", "off": "false", "n": "false"}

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
				u.app.APIVersions = rendered.Unknown
				u.note("sites must have the CustomResourceDefinitions of the kinds under apiVersions, which no app that could be rendered defines")
			}
			for _, text := range rendered.Order {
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
