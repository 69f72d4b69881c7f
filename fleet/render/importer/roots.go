package importer

import (
	"cmp"
	"fmt"
	"io/fs"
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
	var sites []string
	for _, p := range paths {
		sites = appendNew(sites, p.Site)
	}
	for _, site := range sites {
		w := im.newWalk(validName(cmp.Or(site, defaultSite)))
		for _, p := range paths {
			if p.Site == site {
				w.start(p.Dir)
			}
		}
		units = append(units, w.finish()...)
	}
	return units, nil
}

// findPaths takes Flux's cluster directories. Without those, it takes each directory with apps that no other one leads to.
func (im *importer) findPaths(ofBundles map[string]bool) (paths []Path) {
	for _, dir := range im.found.fluxClusters() {
		if _, err := fs.Stat(im.Files, dir); err == nil {
			paths = append(paths, Path{path.Base(dir), dir})
		}
	}
	for i, p := range paths {
		if slices.ContainsFunc(paths, func(other Path) bool { return other != p && path.Base(other.Dir) == path.Base(p.Dir) }) {
			paths[i].Site = strings.TrimPrefix(p.Dir, "clusters/")
		}
	}
	if len(paths) > 0 {
		return paths
	}
	var reached []map[string]bool // the files that each of paths leads to
	leadsTo := func(files map[string]bool, dir string) bool {
		if own := kustomizationIn(im.Files, dir); own != "" {
			return files[own]
		}
		return files[path.Join(dir, "Chart.yaml")] ||
			slices.ContainsFunc(im.found.appFiles, func(file string) bool { return path.Dir(file) == dir && files[file] })
	}
	for _, dir := range im.found.candidates() {
		inBundle := slices.ContainsFunc(im.found.bundles, func(file string) bool { return isWithin(dir, path.Dir(file)) })
		if inBundle || leadsTo(ofBundles, dir) || slices.ContainsFunc(reached, func(files map[string]bool) bool { return leadsTo(files, dir) }) {
			continue
		}
		trial := im.newWalk(defaultSite)
		trial.start(dir)
		files := filesRead(trial.finish())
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
	return active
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
	kinds := map[string]bool{}
	for _, o := range w.found.objects {
		if dir == "." || strings.HasPrefix(o.File, dir+"/") {
			kinds[kindOf(o.Data)] = true
		}
	}
	switch {
	case w.exists(dir, "Chart.yaml"):
		u.app.Release = u.name
		w.localChart(u, dir)
	case slices.Contains(w.found.fluxClusters(), dir) || (len(w.Paths) > 0 && kinds[fluxKustomization]):
		w.startFlux(u, dir)
	case kustomizationIn(w.Files, dir) != "":
		w.take(u, w.kustomize(u, dir, nil))
	default:
		// K3s reads its directory with all below it. Where Applications are, the directories below hold their sources.
		recurse := !kinds[argoApplication] && !kinds[argoSet] && !kinds[fluxKustomization] && (dir != "." || len(w.Paths) > 0)
		w.take(u, w.manifests(u, dir, func(name string) bool {
			return (recurse || !strings.Contains(name, "/")) && !w.exists(dir, name+".skip")
		}))
	}
}

// noteUnused names the apps of the old repository that no cluster has, and the files that could hide some.
func (im *importer) noteUnused(units []*unit) {
	read := filesRead(units)
	unused := slices.DeleteFunc(slices.Concat(im.found.appFiles, im.found.bundles), func(file string) bool { return read[file] })
	if len(unused) > 0 {
		im.note("no cluster reads these files, which are left out: %s", prose.Some(unused, 5))
	}
	for _, f := range im.found.unreadable {
		if !read[f.File] {
			im.note("%s:%d is left out: %s", f.File, f.Line, f.Text)
		}
	}
}
