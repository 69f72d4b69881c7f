package importer

import (
	"bytes"
	"cmp"
	"path"
	"reflect"
	"slices"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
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

// source returns the converted settings of the source that ref names.
func (o *fluxObject) source(ref Tree) Tree {
	return o.reviewSource(o.lookUp(get[string](ref, "kind"), cmp.Or(get[string](ref, "namespace"), o.namespace()), nameOfRef(ref)))
}

func (a *advice) reviewSource(source Tree) Tree {
	if source == nil {
		return nil
	}
	return a.review(fields.Section("Flux "+get[string](source, "kind")), get[Tree](source, "spec"))
}

// findSource searches all files, because many repositories keep sources in a directory of their own.
func (r *Repository) findSource(kind, namespace, name string) Tree {
	if r.sources == nil {
		r.sources = []Tree{}
		for _, name := range r.yamlFiles(".") {
			if data, _ := repo.ReadFile(r.Files, name); bytes.Contains(data, []byte("source.toolkit.fluxcd.io")) {
				r.sources = append(r.sources, mappings(parse(data))...)
			}
		}
	}
	return find(r.sources, kind, namespace, name)
}

// lookUpSource also takes a source that the cluster's own directories do not apply, because a person or a script may have.
func (w *walk) lookUpSource(u *unit, kind, namespace, name string) Tree {
	if found := w.lookUp(kind, namespace, name); found != nil || name == "flux-system" {
		return found
	}
	all := w.found.sources[keyOf(kind, "", name)]
	found := find(all, kind, namespace, name)
	if found != nil && slices.ContainsFunc(all, func(other Tree) bool { return !reflect.DeepEqual(other["spec"], found["spec"]) }) {
		u.todo(Compare, "the cluster applies no %s %s, and the first of several in the repository was taken", kind, name)
	}
	return found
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
