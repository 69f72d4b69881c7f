// Package compat_test holds today's code to what the releases offered and stored. README.md lists the checks.
package compat_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

const (
	module = "github.com/atollhq/atoll"
	root   = "../.."
)

var must = checktest.NoError

// listed is a package as `go list` describes it.
type listed struct {
	ImportPath, Name, Dir, Export string
	GoFiles, Imports              []string
	Standard                      bool
}

// goList uses the flags of scripts/env.sh, because other flags would compile Kubernetes again.
func goList(t *testing.T, dir string, args ...string) []listed {
	t.Helper()
	flags := []string{"list", "-tags", "providerless,osusergo,netgo", "-trimpath", "-buildvcs=false",
		"-json=ImportPath,Name,Dir,Export,GoFiles,Imports,Standard"}
	var stderr bytes.Buffer
	cmd := exec.Command("go", append(flags, args...)...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "CGO_ENABLED=0"), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list in %s: %v\n%s", dir, err, &stderr)
	}
	var all []listed
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listed
		must(t, d.Decode(&p))
		all = append(all, p)
	}
	return all
}

// checked is a type-checked package, without its tests.
type checked struct {
	*types.Package
	texts   map[string]bool // the value of every constant string expression
	mounts  []string        // constant first arguments of Handle and HandleFunc, and patterns of the hub's rows
	structs map[*types.Struct]token.Pos
	errors  []error // only in a release
}

// tree is one version of the module. Its own packages are checked from source, which shows unexported types and
// compiles nothing. Other modules come as export data from the build cache.
type tree struct {
	fset     *token.FileSet
	foreign  types.Importer
	listed   map[string]listed
	packages map[string]*checked
	edit     func(source []byte) []byte // nil, or a mutation
	released bool                       // type errors are collected, and do not end the check
}

// todaysDependencies imports the packages of other modules at today's versions. The releases are checked against them
// too, because their own versions would compile another Kubernetes. foreign_test.go covers what that hides.
func todaysDependencies(t *testing.T) types.Importer {
	t.Helper()
	exports := map[string]string{"github.com/containerd/containerd/v2/plugins/diff/walking/plugin": ""} // only the releases import it
	for _, p := range goList(t, root, "./...") {
		for _, path := range p.Imports {
			if p.Name != "main" && !within(path, module) {
				exports[path] = ""
			}
		}
	}
	for _, p := range goList(t, root, append([]string{"-export", "-deps"}, slices.Collect(maps.Keys(exports))...)...) {
		exports[p.ImportPath] = p.Export
	}
	return importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
}

func loadTree(t *testing.T, dir string, foreign types.Importer) *tree {
	t.Helper()
	tr := &tree{fset: token.NewFileSet(), foreign: foreign, listed: map[string]listed{}, packages: map[string]*checked{}}
	tr.released = dir != root
	for _, p := range goList(t, dir, "-find", "./...") {
		if len(p.GoFiles) > 0 && p.Name != "main" {
			tr.listed[p.ImportPath] = p
		}
	}
	for path := range tr.listed {
		_, err := tr.Import(path)
		must(t, err)
	}
	return tr
}

// Import implements types.Importer.
func (tr *tree) Import(path string) (*types.Package, error) {
	p, ours := tr.listed[path]
	if !ours {
		return tr.foreign.Import(path)
	}
	if tr.packages[path] == nil {
		c, err := tr.check(p)
		if err != nil {
			return nil, fmt.Errorf("check %s: %w", path, err)
		}
		tr.packages[path] = c
	}
	return tr.packages[path].Package, nil
}

func (tr *tree) check(p listed) (*checked, error) {
	var files []*ast.File
	for _, name := range p.GoFiles {
		source, err := os.ReadFile(filepath.Join(p.Dir, name))
		if err != nil {
			return nil, err
		}
		if tr.edit != nil {
			source = tr.edit(source)
		}
		file, err := parser.ParseFile(tr.fset, short(p.ImportPath)+"/"+name, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	var typeErrors []error
	config := types.Config{Importer: tr, Error: func(err error) { typeErrors = append(typeErrors, err) }}
	pkg, err := config.Check(p.ImportPath, tr.fset, files, info)
	if err != nil && !tr.released {
		return nil, err
	}
	text := func(e ast.Expr) (string, bool) {
		if v := info.Types[e].Value; v != nil && v.Kind() == constant.String {
			return constant.StringVal(v), true
		}
		return "", false
	}
	c := &checked{Package: pkg, texts: map[string]bool{}, structs: map[*types.Struct]token.Pos{}, errors: typeErrors}
	for e, tv := range info.Types {
		if s, ok := text(e); ok {
			c.texts[s] = true
		}
		switch e := e.(type) {
		case *ast.StructType:
			c.structs[tv.Type.(*types.Struct)] = e.Pos()
		case *ast.CompositeLit:
			if !strings.HasSuffix(tv.Type.String(), "/route.Route") {
				continue
			}
			for _, element := range e.Elts {
				if field, ok := element.(*ast.KeyValueExpr); ok && types.ExprString(field.Key) == "Pattern" {
					if s, ok := text(field.Value); ok {
						c.mounts = append(c.mounts, s)
					}
				}
			}
		case *ast.CallExpr:
			if f, ok := e.Fun.(*ast.SelectorExpr); ok && strings.HasPrefix(f.Sel.Name, "Handle") && len(e.Args) > 0 {
				if s, ok := text(e.Args[0]); ok {
					c.mounts = append(c.mounts, s)
				}
			}
		}
	}
	return c, nil
}

// mutated returns a copy of the tree in which a text is replaced in the packages below dir.
func (tr *tree) mutated(t *testing.T, dir, old, replacement string) *tree {
	t.Helper()
	changed := false
	m := *tr
	m.packages = maps.Clone(tr.packages)
	m.edit = func(source []byte) []byte {
		changed = changed || bytes.Contains(source, []byte(old))
		return bytes.ReplaceAll(source, []byte(old), []byte(replacement))
	}
	maps.DeleteFunc(m.packages, func(path string, _ *checked) bool { return within(short(path), dir) })
	for path := range tr.listed {
		_, err := m.Import(path)
		must(t, err)
	}
	if !changed {
		t.Fatalf("the mutation is stale: %s does not contain %s", dir, old)
	}
	return &m
}

// importable returns the packages that other modules can import.
func (tr *tree) importable() []*checked {
	return tr.where(func(dir string) bool { return !isInternal(dir) })
}

// product returns the packages that make up the binary, as opposed to its tests and their fakes.
func (tr *tree) product() []*checked {
	return tr.where(func(dir string) bool { return !within(dir, "tests") && !strings.HasSuffix(dir, "test") })
}

func (tr *tree) where(keep func(dir string) bool) []*checked {
	var out []*checked
	for _, path := range slices.Sorted(maps.Keys(tr.packages)) {
		if keep(short(path)) {
			out = append(out, tr.packages[path])
		}
	}
	return out
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

func within(path, parent string) bool { return path == parent || strings.HasPrefix(path, parent+"/") }

func short(path string) string { return strings.TrimPrefix(path, module+"/") }
