package importer

import (
	"bytes"
	"cmp"
	"path"
	"slices"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// find returns nil if there is no such object. One without a namespace may get it from a kustomization.
func find(objects []Tree, kind, namespace, name string) Tree {
	for _, o := range objects {
		if o["kind"] == kind && get[string](o, "metadata.name") == name && cmp.Or(get[string](o, "metadata.namespace"), namespace) == namespace {
			return o
		}
	}
	return nil
}

// source returns the spec of the source that ref names. Many repositories keep sources in a directory of their own.
func (o *fluxObject) source(ref Tree) Tree {
	if o.sources == nil {
		o.sources = []Tree{}
		for _, name := range o.yamlFiles(".") {
			if data, _ := repo.ReadFile(o.Files, name); bytes.Contains(data, []byte("source.toolkit.fluxcd.io")) {
				o.sources = append(o.sources, mappings(parse(data))...)
			}
		}
	}
	namespace := cmp.Or(get[string](ref, "namespace"), o.namespace())
	return get[Tree](find(slices.Concat(o.Objects, o.sources), get[string](ref, "kind"), namespace, get[string](ref, "name")), "spec")
}

// directory returns the path, from the new app, of a directory of a source. The root of the Flux repository is not
// known, but is above the object's file.
func (o *fluxObject) directory(ref Tree, dir string) string {
	if o.locate != nil {
		return o.locate(ref, dir)
	}
	kind, name, source := get[string](ref, "kind"), get[string](ref, "name"), o.source(ref)
	inside := dir
	if kind == "ExternalArtifact" { // by convention named after the directory that it is made of
		inside = path.Join(name, dir)
	}
	if kind == "ExternalArtifact" || (kind == "GitRepository" && (name == "flux-system" || source == nil)) {
		for root := o.in.File; root != path.Dir(root) && path.Clean(inside) != "."; {
			if root = path.Dir(root); o.exists(root, inside) && path.Join(root, inside) != path.Dir(o.in.File) {
				return o.relative(path.Join(root, inside))
			}
		}
	}
	how := ""
	if kind == "OCIRepository" {
		how = "; `flux pull artifact` writes them"
	}
	o.todo(CopyFiles, "the files of %s %s are not in this repository%s", kind, cmp.Or(withoutLogin(get[string](source, "url")), name), how)
	return path.Join(copiedFiles, dir)
}
