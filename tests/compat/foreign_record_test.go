package compat_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/atollhq/atoll/tests/compat/released"
)

// TestRecordForeignTypes reads each release that has no record yet, with the dependencies of its own go.mod.
func TestRecordForeignTypes(t *testing.T) {
	if os.Getenv("ATOLL_RECORD") == "" {
		t.Skip("writes testdata: run `tests/compat/record types`, or set ATOLL_RECORD")
	}
	for release, source := range map[string]func(testing.TB) string{
		released.ThirdCommit: released.ThirdSource, released.FourthCommit: released.FourthSource,
		released.FifthCommit: released.FifthSource,
	} {
		_, err := os.Stat(foreignTypesFile(release))
		if err == nil {
			continue
		}
		exposed := newDeclarations(goList(t, source(t), "-deps", "./...")).exposed(t)
		var file bytes.Buffer
		zipped := gzip.NewWriter(&file)
		for _, name := range slices.Sorted(maps.Keys(exposed)) {
			for _, member := range slices.Sorted(maps.Keys(exposed[name])) {
				_, err := fmt.Fprintf(zipped, "%s\t%s\t%s\n", name, member, exposed[name][member])
				must(t, err)
			}
		}
		must(t, zipped.Close())
		must(t, os.WriteFile(foreignTypesFile(release), file.Bytes(), 0o644))
	}
}

// declarations imports packages from source without their function bodies. That takes seconds, where compiling a
// release's Kubernetes takes many minutes.
type declarations struct {
	fset     *token.FileSet
	listed   map[string]listed
	packages map[string]*types.Package
}

func newDeclarations(all []listed) *declarations {
	d := &declarations{token.NewFileSet(), map[string]listed{}, map[string]*types.Package{"unsafe": types.Unsafe}}
	for _, p := range all {
		d.listed[p.ImportPath] = p
	}
	return d
}

// Import implements types.Importer.
func (d *declarations) Import(path string) (*types.Package, error) {
	if pkg := d.packages[path]; pkg != nil {
		return pkg, nil
	}
	p, found := d.listed[path]
	if !found {
		p, found = d.listed["vendor/"+path] // of the standard library
	}
	if !found {
		return nil, fmt.Errorf("there is no package %q", path)
	}
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(d.fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	pkg, err := (&types.Config{Importer: d, IgnoreFuncBodies: true}).Check(path, d.fset, files, nil)
	if err != nil {
		return nil, err
	}
	d.packages[path] = pkg
	return pkg, nil
}

// exposed returns the foreign types that the exported names of atoll's importable packages lead to.
func (d *declarations) exposed(t *testing.T) foreignTypes {
	t.Helper()
	e := exposure{d.listed, map[types.Type]bool{}, foreignTypes{}}
	for path, p := range d.listed {
		if !within(path, module) || isInternal(path) || p.Name == "main" {
			continue
		}
		pkg, err := d.Import(path)
		must(t, err)
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				e.walk(pkg.Scope().Lookup(name).Type())
			}
		}
	}
	return e.found
}

// exposure follows the fields of foreign types, but not their methods: kubernetes.Interface alone would lead to every
// alpha API of Kubernetes.
type exposure struct {
	listed map[string]listed
	seen   map[types.Type]bool
	found  foreignTypes
}

func (e exposure) walk(t types.Type) {
	if e.seen[t] {
		return
	}
	e.seen[t] = true
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			e.walk(argument)
		}
		e.walkNamed(t.Origin())
	case *types.Struct:
		for f := range t.Fields() {
			if f.Exported() || f.Embedded() {
				e.walk(f.Type())
			}
		}
	case *types.Signature:
		for parameter := range t.TypeParams().TypeParams() {
			e.walk(parameter.Constraint())
		}
		e.walk(t.Params())
		e.walk(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			e.walk(v.Type())
		}
	case *types.Interface:
		e.walkMethods(t)
		for embedded := range t.EmbeddedTypes() {
			e.walk(embedded)
		}
	case *types.Map:
		e.walk(t.Key())
		e.walk(t.Elem())
	case interface{ Elem() types.Type }:
		e.walk(t.Elem())
	}
}

func (e exposure) walkNamed(t *types.Named) {
	pkg := t.Obj().Pkg()
	if pkg == nil || e.listed[pkg.Path()].Standard { // Go has its own compatibility promise
		return
	}
	if within(pkg.Path(), module) {
		e.walk(t.Underlying())
		e.walkMethods(types.NewPointer(t))
		return
	}
	if t.Obj().Exported() {
		e.found[pkg.Path()+"."+t.Obj().Name()] = foreignMembers(t)
	}
	if !types.IsInterface(t) {
		e.walk(t.Underlying())
	}
}

func (e exposure) walkMethods(t types.Type) {
	for method := range types.NewMethodSet(t).Methods() {
		if method.Obj().Exported() {
			e.walk(method.Obj().Type())
		}
	}
}
