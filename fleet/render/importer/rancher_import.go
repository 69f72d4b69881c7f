package importer

import (
	"cmp"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// readBundles translates the bundles of Rancher Fleet in the given paths, or in the whole repository. It returns the
// paths that are for other tools.
func (im *importer) readBundles(paths []Path) (units []*unit, others []Path) {
	w := im.newWalk(defaultSite)
	gitRepos := map[string]Tree{} // by the directory of a bundle
	for _, dir := range im.found.bundles {
		gitRepos[path.Dir(dir)] = nil
	}
	for _, o := range im.found.objects {
		if kindOf(o.Data) == rancherGitRepo {
			w.addGitRepo(gitRepos, o)
		}
	}
	dirs := slices.Sorted(maps.Keys(gitRepos))
	if len(im.Paths) > 0 {
		dirs = slices.DeleteFunc(dirs, func(dir string) bool {
			return !slices.ContainsFunc(paths, func(p Path) bool { return isWithin(dir, p.Dir) })
		})
	}
	byUnit := map[*unit]Tree{}
	for _, dir := range dirs {
		u, options := w.bundle(dir, gitRepos[dir])
		byUnit[u] = options
	}
	linkBundles(w.units, byUnit)
	return w.finish(), slices.DeleteFunc(paths, func(p Path) bool {
		return slices.ContainsFunc(dirs, func(dir string) bool { return isWithin(dir, p.Dir) })
	})
}

func isWithin(name, dir string) bool {
	return dir == "." || name == dir || strings.HasPrefix(name, dir+"/")
}

func (im *importer) isBundle(dir string) bool {
	return slices.Contains(im.found.bundles, path.Join(dir, "fleet.yaml")) || slices.Contains(im.found.bundles, path.Join(dir, "fleet.yml"))
}

// addGitRepo notes the bundles that a GitRepo deploys. A path is a bundle even without a fleet.yaml. The bundles of
// several GitRepos go to the targets of all.
func (w *walk) addGitRepo(gitRepos map[string]Tree, o Object) {
	spec := merge(get[Tree](o.Data, "spec"))
	patterns := takeTexts(spec, "paths")
	if len(patterns) == 0 {
		patterns = []string{"."}
	}
	for _, pattern := range patterns {
		pattern = path.Join(".", pattern)
		own := w.isOwn(get[string](spec, "repo"), cmp.Or(get[string](spec, "revision"), get[string](spec, "branch")), pattern)
		if !own && (pattern == "." || !w.exists(pattern)) {
			w.importer.note("GitRepo %s is left out: import %s separately", nameOf(o.Data), withoutLogin(get[string](spec, "repo")))
			continue
		}
		roots, _ := fs.Glob(w.Options.Files, pattern)
		for _, root := range roots {
			if _, known := gitRepos[root]; !known {
				gitRepos[root] = nil
			}
			for dir, first := range gitRepos {
				if !isWithin(dir, root) {
					continue
				}
				gitRepos[dir] = o.Data
				if first != nil {
					targets := slices.Concat(get[[]any](first, "spec.targets"), get[[]any](spec, "targets"))
					gitRepos[dir] = merge(first, Tree{"spec": Tree{"targets": targets}})
				}
			}
		}
	}
}

// plainRelease matches the names that Rancher Fleet takes as they are. It adds a hash to others.
var plainRelease = regexp.MustCompile(`^[a-z0-9-]{1,53}$`)

// bundle translates one directory, and returns the keys of its fleet.yaml that name it and other bundles.
func (w *walk) bundle(dir string, gitRepo Tree) (*unit, Tree) {
	file := path.Join(dir, "fleet.yaml")
	if !w.exists(file) && w.exists(dir, "fleet.yml") {
		file = path.Join(dir, "fleet.yml")
	}
	u := w.newUnit(nil, Object{File: file}, "bundle "+dir, path.Base(path.Join(cmp.Or(nameOf(gitRepo), "bundle"), dir)))
	u.site, u.dir = "", dir
	if data, err := repo.ReadFile(w.input, file); err != nil {
		u.at = dir
	} else if _, bad := repo.ParseYAML(file, data); len(bad) > 0 {
		u.app, u.files = nil, []string{file}
		u.todo(Correct, "line %d: %s", bad[0].Line, bad[0].Text)
		return u, nil
	}
	options := merge(w.read(file)...)
	if namespace := get[string](gitRepo, "spec.targetNamespace"); namespace != "" {
		options["namespace"] = namespace
	}
	if get[bool](gitRepo, "spec.keepResources") {
		options["keepResources"] = true
	}
	b := &bundle{translation: &u.translation, targets: get[[]any](gitRepo, "spec.targets"), release: get[string](options, "name")}
	if name := strings.ReplaceAll(path.Join(nameOf(gitRepo), dir), "/", "-"); b.release == "" && gitRepo != nil && plainRelease.MatchString(name) {
		b.release = name
	}
	links := Tree{"name": b.release, "labels": options["labels"], "dependsOn": take[any](options, "dependsOn"), "dir": dir}
	*u.app = b.translate(options)
	u.targets = u.app.Targets
	u.dir, u.app.RunHooks = ".", true // Rancher Fleet installs every bundle with Helm
	w.bundleFiles(u, b, dir)
	w.pinArchive(u)
	u.files = append(u.files, file)
	return u, links
}

// bundleFiles notes the files that a bundle reads, and lets the app's paths start at the root.
func (w *walk) bundleFiles(u *unit, b *bundle, dir string) {
	a := u.app
	if a.Engine == repo.Raw {
		b.dir = dir
		obsolete, ignore := b.obsoleteOverlays(), ignoreRules{w.input, ".fleetignore", dir}
		b.dir = "."
		objects := w.manifests(u, dir, func(name string) bool {
			for inner := path.Dir(name); inner != "."; inner = path.Dir(inner) {
				if w.isBundle(path.Join(dir, inner)) {
					return false
				}
			}
			return !slices.ContainsFunc(obsolete, func(gone string) bool { return isWithin(name, gone) }) &&
				!slices.Contains(w.found.bundles, path.Join(dir, name)) && !ignore.match(path.Join(dir, name), false, "", "")
		})
		w.sortOut(u, objects)
		if !slices.ContainsFunc(objects, func(o Object) bool { return kindOf(o.Data) == "" }) {
			u.app = nil
		}
		return
	}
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
		objects := w.kustomize(u, c.Path, nil)
		a.Path = base
		if len(objects) == 0 && (len(u.tasks) > tasks || len(contents) == 1) {
			u.app = nil
			return
		}
		w.sortOut(u, objects)
	}
}

// sortOut translates the HelmCharts in a bundle, and reports the other objects of the old tools.
func (w *walk) sortOut(u *unit, objects []Object) {
	for _, o := range objects {
		switch kind := kindOf(o.Data); kind {
		case "":
		case k3sChart, k3sChartConfig:
			w.objects, w.queue = append(w.objects, o), append(w.queue, pending{Object: o, parent: u})
		default:
			w.leaveOut(u, o, kind)
		}
	}
}

// linkBundles finds the bundles that dependsOn names. Without its GitRepo, a bundle is known by the end of its name.
func linkBundles(units []*unit, links map[*unit]Tree) {
	for _, u := range units {
		for _, on := range mappings(get[[]any](links[u], "dependsOn")) {
			selector, err := selectorOf(get[Tree](on, "selector"))
			if on["selector"] == nil || err != nil {
				selector = labels.Nothing()
			}
			before, name := len(u.dependsOn), nameOfRef(on)
			for _, other := range units {
				about := links[other]
				named := name != "" && about != nil && (about["name"] == name || strings.HasSuffix(name, "-"+validName(get[string](about, "dir"))))
				if other != u && (named || selector.Matches(labels.Set(texts(get[Tree](about, "labels"))))) {
					u.dependsOn = append(u.dependsOn, other.key)
				}
			}
			if len(u.dependsOn) == before {
				u.todo(Dependency, "dependsOn names a bundle that is not in this repository: %s", cmp.Or(name, selector.String()))
			}
		}
	}
}
