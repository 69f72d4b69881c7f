package importer

import (
	"path"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// maxSets bounds the choices of an app and their selectors, whose number can double with each choice.
const maxSets = 100

// choice is the whole app as some sites get it.
type choice struct {
	name  string
	sites labels.Requirements
	app   *app // nil: these sites do not get the app
}

// combine makes one app of choices of which the first match counts. The last choice is for all other sites.
func (t *translation) combine(choices []choice) app {
	var deployed []*app
	for _, c := range choices {
		if c.app != nil {
			t.withholdSecrets(c.app)
			deployed = append(deployed, c.app)
		}
	}
	if len(deployed) == 0 {
		t.note("no cluster gets this bundle")
		return app{}
	}
	all := *deployed[len(deployed)-1]
	for _, a := range deployed { // an overlay cannot take anything away
		all.Values = filter(all.Values, a.Values, func(inB, _ bool) bool { return inB })
		all.ValuesFiles, all.Patches = commonStart(all.ValuesFiles, a.ValuesFiles), commonStart(all.Patches, a.Patches)
	}
	rest := []siteSet{{}}
	for _, c := range choices {
		if len(rest)+len(all.Overlays) > maxSets {
			t.todo(ManySites, "%s and the entries after it are left out", c.name)
			break
		}
		var sets []siteSet
		if sets, rest = split(rest, c.sites); c.app == nil {
			continue
		}
		if !reflect.DeepEqual(c.app.identity, all.identity) {
			t.todo(SecondApp, "%s differs in a key that no overlay has, such as namespace, dependsOn or variables", c.name)
		}
		if c.app.Path != all.Path && (!t.isKustomization(c.app) || !t.isKustomization(&all)) {
			t.todo(SecondApp, "the path of overlay %s replaces the app's only if both have a kustomization.yaml", c.name)
		}
		for _, s := range sets {
			if len(deployed) < len(choices) {
				all.Targets = append(all.Targets, target{s.String()})
			}
			for _, change := range c.app.changesFrom(all.content) {
				all.Overlays = append(all.Overlays, overlay{c.name, s.String(), change})
			}
		}
	}
	return all
}

func (t *translation) isKustomization(a *app) bool {
	return a.Engine == repo.Kustomize || kustomizationIn(t.Files, path.Join(t.dir, a.Path)) != ""
}

// changesFrom returns the overlays that turn base into c.
func (c content) changesFrom(base content) (changes []content) {
	for _, dir := range c.layers {
		changes = append(changes, content{Path: dir})
	}
	changed := func(to, from string) string {
		if to == from {
			return ""
		}
		return to
	}
	change := content{
		Path: changed(c.Path, base.Path),
		Chart: chart{
			changed(c.Chart.Repository, base.Chart.Repository), changed(c.Chart.Name, base.Chart.Name),
			changed(c.Chart.Version, base.Chart.Version),
		},
		ValuesFiles: c.ValuesFiles[len(base.ValuesFiles):], Patches: c.Patches[len(base.Patches):],
	}
	// An overlay's files override the app's values, so the overlay must then repeat those.
	change.Values = filter(c.Values, base.Values, func(inB, equal bool) bool { return !inB || !equal || len(change.ValuesFiles) > 0 })
	if toYAML(change) != "" {
		changes = append(changes, change)
	}
	return changes
}

func commonStart[T any](a, b []T) []T {
	n := 0
	for n < min(len(a), len(b)) && reflect.DeepEqual(a[n], b[n]) {
		n++
	}
	return slices.Clone(a[:n])
}
