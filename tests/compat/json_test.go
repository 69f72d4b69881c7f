package compat_test

import (
	"cmp"
	"fmt"
	"go/types"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// ownPipe's unexported messages pass only between a process and its child from /proc/self/exe. They are never stored,
// and never reach another version.
const ownPipe = "fleet/render/apart"

// brokenJSON compares what encoding/json makes of the structs that have JSON tags. An exported type is compared with
// the type of the same name. Other structs are free to move and to be renamed, so some struct must have all their fields.
func brokenJSON(old, now *tree) []string {
	var candidates []shape
	for _, p := range now.product() {
		for s := range p.structs {
			if tagged(s) {
				candidates = append(candidates, shapeOf(s))
			}
		}
	}
	var problems []string
	for _, was := range old.product() {
		unnamed := maps.Clone(was.structs)
		for name, t := range exportedTypes(was.Package) {
			s, ok := t.Underlying().(*types.Struct)
			is := now.packages[was.Path()]
			if !ok || !tagged(s) || is == nil || is.Scope().Lookup(name) == nil {
				continue
			}
			delete(unnamed, s)
			for _, field := range shapeOf(t).missingIn(shapeOf(is.Scope().Lookup(name).Type())) {
				problems = append(problems, fmt.Sprintf("%s.%s: %s is gone", short(was.Path()), name, field))
			}
		}
		for s, at := range unnamed {
			if !tagged(s) || short(was.Path()) == ownPipe {
				continue
			}
			want := shapeOf(s)
			if slices.ContainsFunc(candidates, want.within) {
				continue
			}
			least := want.missingIn(nil)
			for _, c := range candidates {
				if missing := want.missingIn(c); len(missing) < len(least) {
					least = missing
				}
			}
			if len(least) > 0 {
				problems = append(problems, fmt.Sprintf("no struct has the fields of the release's %s; the nearest lacks %s",
					old.fset.Position(at), strings.Join(least, ", ")))
			}
		}
	}
	slices.Sort(problems)
	return problems
}

func tagged(s *types.Struct) bool {
	for i := range s.NumFields() {
		if _, ok := reflect.StructTag(s.Tag(i)).Lookup("json"); ok {
			return true
		}
	}
	return false
}

// shape is the set of a type's JSON paths, each with its kind: "apps[].name (string)".
type shape map[string]bool

func shapeOf(t types.Type) shape {
	s := shape{}
	s.add("", t, nil)
	return s
}

func (s shape) within(other shape) bool {
	for path := range s {
		if !other[path] {
			return false
		}
	}
	return true
}

func (s shape) missingIn(other shape) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(path string) bool { return other[path] })
}

func (s shape) leaf(path, kind string) { s[strings.TrimPrefix(path, ".")+" ("+kind+")"] = true }

// add walks t. The types around it end the walk of a recursive type.
func (s shape) add(path string, t types.Type, around []types.Type) {
	t = types.Unalias(t)
	if slices.Contains(around, t) {
		return
	}
	around = append(around, t)
	if named, ok := t.(*types.Named); ok && path != "" && named.Obj().Pkg() != nil {
		_, basic := t.Underlying().(*types.Basic)
		if !basic && !within(named.Obj().Pkg().Path(), module) {
			s.leaf(path, named.String()) // another module answers for its encoding
			return
		}
	}
	switch u := t.Underlying().(type) {
	case *types.Pointer:
		s.add(path, u.Elem(), around)
	case *types.Slice:
		if types.Identical(u.Elem(), types.Typ[types.Byte]) {
			s.leaf(path, "base64")
		} else {
			s.add(path+"[]", u.Elem(), around)
		}
	case *types.Array:
		s.add(path+"[]", u.Elem(), around)
	case *types.Map:
		s.add(path+".*", u.Elem(), around)
	case *types.Struct:
		s.addFields(path, u, around)
	case *types.Basic:
		if u.Info()&types.IsNumeric != 0 {
			s.leaf(path, "number")
		} else {
			s.leaf(path, u.Name())
		}
	default:
		s.leaf(path, "any")
	}
}

func (s shape) addFields(path string, u *types.Struct, around []types.Type) {
	for i := range u.NumFields() {
		f := u.Field(i)
		name, options, _ := strings.Cut(reflect.StructTag(u.Tag(i)).Get("json"), ",")
		switch {
		case name == "-":
		case name == "" && f.Embedded():
			s.add(path, f.Type(), around)
		case !f.Exported():
		case slices.Contains(strings.Split(options, ","), "string"):
			s.leaf(path+"."+cmp.Or(name, f.Name()), "quoted")
		default:
			s.add(path+"."+cmp.Or(name, f.Name()), f.Type(), around)
		}
	}
}
