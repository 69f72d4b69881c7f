package importer

import (
	"bytes"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// postRenderer returns the patches of a kustomization that Rancher Fleet applies to a chart's output.
func (b *bundle) postRenderer(kustomization Tree, dir string) (all []patch) {
	for _, entry := range takeTexts(kustomization, "patchesStrategicMerge") {
		if strings.Contains(entry, "\n") {
			all = append(all, patch{Patch: entry})
		} else {
			all = append(all, patch{Path: path.Join(dir, entry)})
		}
	}
	all = append(all, patchesOf(slices.Concat(take[[]any](kustomization, "patches"), take[[]any](kustomization, "patchesJson6902")), dir)...)
	drop(kustomization, "apiVersion kind")
	for _, key := range keysOf(kustomization, "") {
		b.todo(ChartOutput, "%s in %s/kustomization.yaml is not carried over", key, dir)
	}
	return all
}

// addOverlay translates a directory of yaml.overlays. There, NAME_patch.yaml patches the file NAME.yaml, and any other
// file replaces the one of its name. atoll's overlays and patches address objects instead of files.
func (b *bundle) addOverlay(a *app, dir string) {
	if !b.exists(b.dir, dir) {
		b.note("yaml.overlays names %s, which does not exist", dir)
	}
	for _, file := range b.manifests(dir) {
		name := strings.Replace(strings.TrimPrefix(file, dir+"/"), "_patch.", ".", 1)
		originals := b.read(path.Join(b.dir, name))
		for _, layer := range a.layers {
			if b.exists(b.dir, layer, name) && layer != dir {
				originals = b.read(path.Join(b.dir, layer, name))
			}
		}
		if isPatchFile(file) {
			b.addPatch(a, file, originals)
			continue
		}
		objects := b.read(path.Join(b.dir, file))
		if len(objects) > 0 && !slices.Contains(a.layers, dir) {
			a.layers, b.layers = append(a.layers, dir), append(b.layers, dir)
		}
		for _, o := range originals {
			// Patches apply after all overlays, but the replacement of a file undoes the earlier ones.
			a.Patches = slices.DeleteFunc(a.Patches, func(p patch) bool { return toYAML(p.Target) == toYAML(targetOf(o)) })
			if !slices.ContainsFunc(objects, func(n Tree) bool { return toYAML(targetOf(n)) == toYAML(targetOf(o)) }) {
				a.Patches = append(a.Patches, mergePatch(o, Tree{"$patch": "delete"}))
			}
		}
	}
}

func (b *bundle) addPatch(a *app, file string, originals []Tree) {
	data, _ := repo.ReadFile(b.Files, path.Join(b.dir, file)) // an unreadable file has no documents
	docs := parse(data)
	if len(originals) != 1 || len(docs) != 1 {
		b.todo(ChartOutput, "%s is not carried over, because it is not one patch for one object", file)
	} else if fields, ok := docs[0].(Tree); ok {
		a.Patches = append(a.Patches, mergePatch(originals[0], fields))
	} else {
		a.Patches = append(a.Patches, patch{Target: targetOf(originals[0]), Patch: toYAML(docs[0])})
	}
}

func targetOf(object Tree) Tree {
	return Tree{"kind": get[string](object, "kind"), "name": get[string](object, "metadata.name")}
}

func mergePatch(object, fields Tree) patch {
	to := targetOf(object)
	return patch{Target: to, Patch: toYAML(merge(Tree{"kind": to["kind"], "metadata": Tree{"name": to["name"]}}, fields))}
}

func isPatchFile(name string) bool { return strings.Contains(path.Base(name), "_patch.") }

// obsoleteOverlays lists what a raw app would wrongly read as manifests.
func (b *bundle) obsoleteOverlays() []string {
	files := b.manifests("overlays")
	if len(b.layers) == 0 && len(files) > 0 {
		return []string{"overlays"}
	}
	return slices.DeleteFunc(files, func(file string) bool {
		needed := slices.ContainsFunc(b.layers, func(dir string) bool { return strings.HasPrefix(file, dir+"/") })
		return needed && !isPatchFile(file) && len(b.read(path.Join(b.dir, file))) > 0
	})
}

// manifests takes and returns paths that start at the bundle.
func (b *bundle) manifests(dir string) []string {
	files := b.yamlFiles(path.Join(b.dir, dir))
	for i := range files {
		files[i] = b.relative(files[i])
	}
	return files
}

func (r *Repository) yamlFiles(dir string) []string { return r.allYAMLFiles(dir, false) }

func (r *Repository) allYAMLFiles(dir string, hidden bool) (files []string) {
	_ = fs.WalkDir(r.Files, dir, func(name string, e fs.DirEntry, err error) error { // a missing directory has none
		switch {
		case err != nil:
		case e.IsDir() && name != dir && (e.Name() == ".git" || name == otherSources || (!hidden && isHidden(e.Name()))):
			return fs.SkipDir
		case !e.IsDir() && isYAML(name):
			files = append(files, name)
		}
		return err
	})
	return files
}

// configMaps returns the ConfigMaps of a name in all files.
func (r *Repository) configMaps(name string) []Tree {
	if r.byName == nil {
		r.byName = map[string][]Tree{}
		for _, file := range r.yamlFiles(".") {
			data, _ := repo.ReadFile(r.Files, file) // an unreadable file has none
			if isKustomizationFile(file) {
				r.addGenerated(path.Dir(file), merge(mappings(parse(data))...))
			}
			if !bytes.Contains(data, []byte("ConfigMap")) {
				continue
			}
			for _, object := range objectsIn(data) {
				if object["kind"] == "ConfigMap" {
					r.byName[nameOf(object)] = append(r.byName[nameOf(object)], object)
				}
			}
		}
	}
	return r.byName[name]
}

// addGenerated notes the ConfigMaps that a kustomization makes of files.
func (r *Repository) addGenerated(dir string, k Tree) {
	for _, generator := range mappings(get[[]any](k, "configMapGenerator")) {
		data := Tree{}
		for _, source := range takeTexts(generator, "files") {
			key, file, keyed := strings.Cut(source, "=")
			if !keyed {
				key, file = path.Base(source), source
			}
			text, _ := repo.ReadFile(r.Files, path.Join(dir, file)) // the bundle that has the generator reports that
			data[key] = string(text)
		}
		r.byName[nameOfRef(generator)] = append(r.byName[nameOfRef(generator)], Tree{"data": data})
	}
}
