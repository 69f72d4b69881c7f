package importer

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// readBundles translates the bundles of Rancher Fleet in the given paths, or in the whole repository. It returns the
// paths that are for other tools.
func (im *importer) readBundles(paths []Path) (units []*unit, others []Path) {
	w := im.newWalk(defaultSite)
	listed := w.listBundles()
	others = slices.DeleteFunc(paths, func(p Path) bool {
		return slices.ContainsFunc(listed, func(b *listedBundle) bool { return isWithin(b.dir, p.Dir) })
	})
	if slices.ContainsFunc(slices.Collect(maps.Values(im.clusters)), func(c *cluster) bool { return c.workspace != "" }) {
		return append(w.units, im.bundlesAtClusters(listed)...), others
	}
	w.bundlesBySelectors(listed)
	return w.finish(), others
}

// deployment is a bundle whose files are not read yet.
type deployment struct {
	*listedBundle
	u        *unit
	overlays []string // of a raw bundle at one cluster
}

func (w *walk) newDeployment(listed *listedBundle) deployment {
	u := w.newUnit(nil, Object{File: listed.at}, "", path.Base(path.Join(cmp.Or(listed.gitRepo, "bundle"), listed.dir)))
	u.key, u.dir, u.files = listed.key(), listed.dir, []string{listed.file}
	if _, taken := w.seen[u.key]; taken {
		u.key += "//" + listed.gitRepo
	}
	w.seen[u.key] = Object{}
	u.include(listed.advice)
	return deployment{listedBundle: listed, u: u}
}

// bundlesAtClusters gives each cluster its own units, as for the other tools.
func (im *importer) bundlesAtClusters(listed []*listedBundle) (units []*unit) {
	var walks []*walk
	deployments, layers := map[*walk][]deployment{}, map[string][]string{}
	for _, site := range slices.Sorted(maps.Keys(im.clusters)) {
		im.progress("reading the bundles of cluster %s", site)
		w, c := im.newWalk(site), im.clusters[site]
		walks = append(walks, w)
		for _, l := range listed {
			b := &bundle{translation: &translation{Repository: im.old, dir: l.dir, advice: advice{at: l.at}}, release: l.name}
			options, selectors := b.optionsAt(l, c)
			if options == nil {
				continue
			}
			d := w.newDeployment(l)
			d.overlays, d.u.selectors = takeTexts(merge(options), "yaml.overlays"), selectors
			b.fillTemplates(options, c)
			d.u.app = b.app(options)
			d.u.include(b.advice)
			deployments[w], layers[d.u.key] = append(deployments[w], d), appendNew(layers[d.u.key], b.layers...)
		}
	}
	for _, w := range walks {
		im.progress("reading the files of cluster %s", w.home)
		for _, d := range deployments[w] {
			w.deploy(d, layers[d.u.key])
		}
		linkBundles(deployments[w])
		units = append(units, w.finish()...)
	}
	for _, l := range listed {
		switch _, reached := layers[l.key()]; {
		case reached:
		case im.Clusters == nil:
			im.todo(GiveGitRepos, "%s is left out, because no cluster that the repository declares gets it", l.at)
		default:
			im.note("%s is left out, because no cluster gets it", l.at)
		}
	}
	return units
}

// bundlesBySelectors is for unknown clusters: each app gets targets and overlays with the bundle's own selectors.
func (w *walk) bundlesBySelectors(listed []*listedBundle) {
	var merged []*listedBundle
	for _, l := range listed {
		if slices.ContainsFunc(listed, func(other *listedBundle) bool { return other.workspace != l.workspace }) {
			l.note("sites need the label workspace=%s, because a GitRepo reaches only the clusters of its namespace", l.workspace)
			l.targets = slices.Clone(l.targets)
			for i, t := range mappings(l.targets) {
				l.targets[i] = merge(t, Tree{"clusterSelector": Tree{"matchLabels": Tree{"workspace": l.workspace}}})
			}
		}
		same := func(other *listedBundle) bool {
			return other.file == l.file && toYAML(other.options) == toYAML(l.options) && get[string](l.options, "helm.releaseName") != "" == w.isChart(l)
		}
		if i := slices.IndexFunc(merged, same); i >= 0 {
			merged[i].targets = slices.Concat(merged[i].targets, l.targets)
		} else {
			merged = append(merged, l)
		}
	}
	var deployments []deployment
	for _, l := range merged {
		d := w.newDeployment(l)
		b, options := &bundle{translation: &d.u.translation, targets: l.targets, release: l.name}, merge(l.options)
		drop(options, "dependsOn")
		*d.u.app = b.translate(options)
		d.u.site, d.u.targets = "", d.u.app.Targets
		w.deploy(d, b.layers)
		deployments = append(deployments, d)
	}
	linkBundles(deployments)
}

func (w *walk) isChart(l *listedBundle) bool {
	return get[string](l.options, "helm.chart")+get[string](l.options, "helm.repo") != "" || w.exists(l.dir, "Chart.yaml")
}

func isWithin(name, dir string) bool {
	return dir == "." || name == dir || strings.HasPrefix(name, dir+"/")
}

func (im *importer) isBundle(dir string) bool {
	return im.bundleFiles[path.Join(dir, "fleet.yaml")] || im.bundleFiles[path.Join(dir, "fleet.yml")]
}

// deploy notes the files that a bundle reads, and lets the app's paths start at the root. layers are the overlays that any site needs.
func (w *walk) deploy(d deployment, layers []string) {
	u, a := d.u, d.u.app
	u.dir, a.RunHooks = ".", true // Rancher Fleet installs every bundle with Helm
	switch {
	case d.options == nil:
		u.app = nil
	case a.Engine == repo.Raw:
		w.deployRaw(d, layers)
	default:
		w.deployBuilt(u, d.dir)
		w.pinArchive(u)
		installsTool(u)
	}
}

// inRawBundle takes a path from the bundle's directory.
func (w *walk) inRawBundle(dir, name string) bool {
	for inner := path.Dir(name); inner != "."; inner = path.Dir(inner) {
		if w.optionsIn(path.Join(dir, inner)) != "" || w.exists(dir, inner, "Chart.yaml") {
			return false
		}
	}
	file := path.Join(dir, name)
	return !isHidden(name) && !w.bundleFiles[file] && !isKustomizationFile(name) && !w.fleetIgnores(dir, name)
}

// fleetIgnores differs from .gitignore: a pattern matches single names, and NAME/* a directory of that name.
func (w *walk) fleetIgnores(dir, name string) bool {
	parts := strings.Split(name, "/")
	for i := range parts {
		text, _ := repo.ReadFile(w.input, path.Join(dir, path.Join(parts[:i]...), ".fleetignore")) // most directories have none
		for line := range strings.Lines(string(text)) {
			pattern := strings.TrimRight(line, " \t\r\n")
			for j := i; j < len(parts) && !strings.HasPrefix(pattern, "#"); j++ {
				if matches, _ := path.Match(pattern, parts[j]); matches || (j < len(parts)-1 && pattern == parts[j]+"/*") { // an invalid pattern matches nothing
					return true
				}
			}
		}
	}
	return false
}

func (w *walk) deployRaw(d deployment, layers []string) {
	u := d.u
	obsolete := (&bundle{translation: &translation{Repository: w.old, dir: d.dir}, layers: layers}).obsoleteOverlays()
	objects := w.manifests(u, d.dir, func(name string) bool {
		return w.inRawBundle(d.dir, name) && !slices.ContainsFunc(obsolete, func(gone string) bool { return isWithin(name, gone) })
	})
	for name, data := range u.own {
		if strings.HasPrefix(name, "templates/") && strings.Contains(string(data), "{{") {
			u.todo(Unsupported, "Rancher Fleet renders %s with Helm", name)
		}
	}
	if u.site != "" {
		objects = w.rawObjects(u, d.dir, d.overlays)
	}
	w.takeOfBundle(u, objects)
	if u.site == "" && !slices.ContainsFunc(objects, func(o Object) bool { return kindOf(o.Data) == "" }) {
		u.app = nil
	}
}

func (w *walk) deployBuilt(u *unit, dir string) {
	a := u.app
	contents := []*content{&a.content}
	for i := range a.Overlays {
		contents = append(contents, &a.Overlays[i].content)
	}
	for i, c := range contents {
		for j := range c.ValuesFiles {
			c.ValuesFiles[j] = path.Join(dir, c.ValuesFiles[j])
		}
		u.files = append(u.files, c.ValuesFiles...)
		for j, p := range c.Patches {
			if p.Path != "" {
				c.Patches[j].Path = path.Join(dir, p.Path)
				u.files = append(u.files, c.Patches[j].Path)
			}
		}
		local := c.Path != "" || (i == 0 && a.Chart.Name == "" && a.Archive.URL == "")
		if !local || c.Path == copiedFiles {
			continue
		}
		c.Path = path.Join(dir, c.Path)
		if packed, err := repo.ReadFile(w.input, c.Path); err == nil && a.Engine == repo.Helm {
			c.Path = w.unpack(u, packed)
		}
		if a.Engine == repo.Helm {
			w.addChartFiles(u, c.Path)
			continue
		}
		base, tasks := a.Path, len(u.tasks)
		objects := w.kustomize(u, c.Path, nil, nil)
		a.Path = base
		if len(objects) == 0 && (len(u.tasks) > tasks || len(contents) == 1) {
			u.app = nil
			return
		}
		w.takeOfBundle(u, objects)
	}
}

// takeOfBundle is take with the namespace that a bundle may force on its objects. Without a cluster, no objects are expected.
func (w *walk) takeOfBundle(u *unit, objects []Object) {
	a, forced, moved := u.app, slices.IndexFunc(u.app.Patches, isNamespacePatch), false
	objects = slices.Clone(objects)
	for i, o := range objects {
		if namespace := get[string](o.Data, "metadata.namespace"); forced >= 0 && namespace != a.Namespace {
			objects[i].Data, moved = merge(o.Data, Tree{"metadata": Tree{"namespace": a.Namespace}}), moved || namespace != ""
		}
	}
	if forced >= 0 && !moved && len(a.Overlays) == 0 {
		a.Patches = slices.Delete(a.Patches, forced, forced+1)
	}
	if w.take(u, objects); u.site == "" {
		u.app, u.expected = a, nil
	}
}

// linkBundles finds the bundles that dependsOn names among those of one cluster. Without its GitRepo, a bundle is known by the
// end of its name. Without clusters, the bundles of the same GitRepo come first.
func linkBundles(all []deployment) {
	for _, d := range all {
		for _, on := range mappings(get[[]any](d.options, "dependsOn")) {
			selector, err := selectorOf(get[Tree](on, "selector"))
			name := nameOfRef(on)
			if err != nil || (name == "" && on["selector"] == nil) {
				continue // Rancher Fleet passes over an empty entry, and refuses an invalid one
			}
			found := slices.DeleteFunc(slices.Clone(all), func(other deployment) bool {
				named := name == "" || name == other.name || (other.gitRepo == "" && strings.HasSuffix(name, "-"+validName(other.dir)))
				set := texts(merge(Tree{"fleet.cattle.io/bundle-name": other.name, "fleet.cattle.io/repo-name": other.gitRepo}, get[Tree](other.options, "labels")))
				return other.u == d.u || !named || !selector.Matches(labels.Set(set))
			})
			if near := slices.DeleteFunc(slices.Clone(found), func(other deployment) bool { return other.gitRepo != d.gitRepo }); d.u.site == "" && len(near) > 0 {
				found = near
			}
			for _, other := range found {
				d.u.dependsOn = append(d.u.dependsOn, other.u.key)
			}
			if len(found) == 0 {
				d.u.todo(Dependency, "dependsOn names a bundle that this repository does not give the cluster: %s", cmp.Or(name, selector.String()))
			}
		}
	}
}
