package importer

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// This file finds where the old tool starts, and which clusters there are.

// defaultSite is the cluster of a repository that does not name it.
const defaultSite = "main"

func (im *importer) readAll() (units []*unit, err error) {
	paths := slices.Clone(im.Paths)
	for i, p := range paths {
		paths[i].Dir = path.Clean(p.Dir)
		if info, err := fs.Stat(im.Files, paths[i].Dir); err != nil || !info.IsDir() {
			return nil, remedy.Wrap(fmt.Errorf("the old repository has no directory %s", p.Dir), "give --path a directory below its root")
		}
	}
	units, paths = im.readBundles(paths)
	if len(im.Paths) == 0 {
		paths = im.findPaths(filesRead(units))
	}
	dirs := map[string][]string{}
	for _, p := range paths {
		dirs[p.Site] = append(dirs[p.Site], p.Dir)
	}
	for i, site := range slices.Sorted(maps.Keys(dirs)) {
		w := im.newWalk(validName(cmp.Or(site, defaultSite)))
		im.progress("reading cluster %d of %d", i+1, len(dirs))
		for _, dir := range dirs[site] {
			w.start(dir)
		}
		units = append(units, w.finish()...)
	}
	settleGuesses(units)
	return units, nil
}

// settleGuesses decides about the objects beside the first Applications: those that an Application deploys are left to it.
func settleGuesses(units []*unit) {
	deployed := filesRead(slices.DeleteFunc(slices.Clone(units), func(u *unit) bool { return u.guessed }))
	for _, u := range units {
		if !u.guessed || u.app == nil || len(u.expected) == 0 {
			continue
		}
		if i := slices.IndexFunc(u.expected, func(o Object) bool { return !deployed[o.File] }); i < 0 {
			u.app = nil
		} else {
			u.todo(Compare, "no Application deploys %s, which was taken for applied by hand", u.expected[i].File)
		}
	}
}

// findPaths takes Flux's cluster directories. Without those, it takes each directory with apps that no other one leads to.
func (im *importer) findPaths(ofBundles map[string]bool) (paths []Path) {
	named := map[string]int{}
	for _, dir := range im.found.fluxClusters {
		if _, err := fs.Stat(im.Files, dir); err == nil {
			site := path.Base(strings.TrimSuffix(dir, "/flux-system"))
			named[site]++
			paths = append(paths, Path{site, dir})
		}
	}
	for i, p := range paths {
		if named[p.Site] > 1 {
			paths[i].Site = strings.TrimPrefix(p.Dir, "clusters/")
		}
	}
	if len(paths) > 0 {
		return paths
	}
	var reached []map[string]bool // the files that each of paths leads to
	managed := map[string]int{}   // how many files with apps each directory reaches through its own apps
	leadsTo := func(files map[string]bool, dir string) bool {
		if own := kustomizationIn(im.Files, dir); own != "" && im.found.leads[dir] {
			return files[own]
		}
		return (files[path.Join(dir, "Chart.yaml")] && slices.Contains(im.found.appCharts, dir)) ||
			slices.ContainsFunc(im.found.appFiles, func(file string) bool { return path.Dir(file) == dir && files[file] })
	}
	for _, dir := range im.found.candidates() {
		inBundle := slices.ContainsFunc(im.found.bundles, func(file string) bool { return isWithin(dir, path.Dir(file)) })
		if inBundle || leadsTo(ofBundles, dir) || slices.ContainsFunc(reached, func(files map[string]bool) bool { return leadsTo(files, dir) }) {
			continue
		}
		trial := im.newWalk(defaultSite)
		trial.start(dir)
		units := trial.finish()
		files, own := filesRead(units), filesRead(units[:1])
		for _, file := range im.found.appFiles {
			if files[file] && !own[file] {
				managed[dir]++
			}
		}
		for i := len(paths) - 1; i >= 0; i-- {
			if leadsTo(files, paths[i].Dir) {
				paths, reached = slices.Delete(paths, i, i+1), slices.Delete(reached, i, i+1)
			}
		}
		paths, reached = append(paths, Path{Dir: dir}), append(reached, files)
	}
	// A directory that the kustomization above it does not list has been turned off, usually by a comment.
	var active []Path
	for i, p := range paths {
		above := kustomizationIn(im.Files, path.Dir(p.Dir))
		isRead := slices.ContainsFunc(reached, func(files map[string]bool) bool { return files[above] })
		if above == "" || !isRead || reached[i][above] { // an app may lead to the directory that it is in
			active = append(active, p)
		}
	}
	im.reportStrays(active, managed)
	return active
}

// reportStrays asks about the directories that an app of apps does not lead to. They may be applied by hand, or retired.
func (im *importer) reportStrays(paths []Path, managed map[string]int) {
	if len(paths) < 2 {
		return
	}
	root := slices.MaxFunc(paths, func(a, b Path) int { return managed[a.Dir] - managed[b.Dir] })
	if managed[root.Dir] == 0 {
		return
	}
	var others []string
	for _, p := range paths {
		if p != root {
			others = append(others, p.Dir)
		}
	}
	im.todo(GivePath, "the apps in %s do not lead to these directories, which were taken for applied by hand and may be retired: %s",
		root.Dir, strings.Join(others, ", "))
}

func filesRead(units []*unit) map[string]bool {
	files := map[string]bool{}
	for _, u := range units {
		for _, name := range u.files {
			files[name] = true
		}
	}
	return files
}

// start reads a directory as the tool would that its files are for.
func (w *walk) start(dir string) {
	u := w.newUnit(nil, Object{File: dir}, "directory", path.Base(path.Join(w.home, dir)))
	kinds := w.found.kindsBelow[dir]
	_, isCluster := slices.BinarySearch(w.found.fluxClusters, dir)
	guessed := len(w.Paths) == 0 && !isCluster
	u.guessed = guessed && (kinds[argoApplication] || kinds[argoSet])
	switch {
	case guessed && !w.found.leads[dir] && !slices.Contains(w.found.appCharts, dir) && (w.exists(dir, "Chart.yaml") || kustomizationIn(w.Files, dir) != ""):
		// The apps lie beside the source that they deploy, and were applied by hand.
		w.take(u, w.manifests(u, dir, func(name string) bool { return !strings.Contains(name, "/") && w.found.leads[path.Join(dir, name)] }))
	case w.exists(dir, "Chart.yaml"):
		u.app.Release = u.name
		w.localChart(u, dir)
	case isCluster || (len(w.Paths) > 0 && kinds[fluxKustomization]):
		w.startFlux(u, dir)
	case kustomizationIn(w.Files, dir) != "":
		w.take(u, w.kustomize(u, dir, nil, nil))
	default:
		// K3s reads its directory with all below it. Where Applications are, the directories below hold their sources.
		recurse := !kinds[argoApplication] && !kinds[argoSet] && !kinds[fluxKustomization] && (dir != "." || len(w.Paths) > 0)
		w.take(u, w.manifests(u, dir, func(name string) bool {
			return (recurse || !strings.Contains(name, "/")) && !isHidden(name) && !w.exists(dir, name+".skip")
		}))
	}
}

// noteUnused names the apps of the old repository that no cluster has, and the files that could hide some.
func (im *importer) noteUnused(units []*unit) {
	read := filesRead(units)
	unused := slices.DeleteFunc(slices.Concat(im.found.appFiles, im.found.bundles), func(file string) bool { return read[file] || im.bundleFiles[file] })
	if len(unused) > 0 {
		im.note("no cluster reads these files, which are left out: %s", prose.Some(unused, 5))
	}
	for _, f := range im.found.unreadable {
		if !read[f.File] {
			im.note("%s:%d is left out: %s", f.File, f.Line, f.Text)
		}
	}
}
