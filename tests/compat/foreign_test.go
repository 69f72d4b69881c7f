package compat_test

import (
	"compress/gzip"
	"fmt"
	"go/types"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/tests/compat/released"
)

// foreignTypes has the members of each type of another module that a release's API exposes, by the type's full name.
// A program that imports atoll gets atoll's versions of those modules, so a change to such a type breaks the program.
type foreignTypes map[string]map[string]string

// brokenInFourthRelease are prefixes of the types that changed between 0.3 and 0.4. The upgrade notes name them.
var brokenInFourthRelease = []string{
	"go.etcd.io/",
	"github.com/k3s-io/kine/pkg/server.Backend:",
	"k8s.io/api/core/v1.NodeAllocatableResourceClaimStatus:",
	"k8s.io/api/core/v1.VolumeMount:",
	"k8s.io/apimachinery/pkg/runtime.Scheme:",
	"k8s.io/apiserver/pkg/authorization/authorizer.Authorizer:",
	"k8s.io/client-go/informers.SharedInformerFactory:",
	"k8s.io/client-go/kubernetes.Interface:",
}

func checkForeignTypes(t *testing.T, today types.Importer) {
	for _, release := range []string{released.FourthCommit, released.FifthCommit} {
		for _, problem := range readForeignTypes(t, release).brokenBy(today) {
			if !isHarmless(release, problem) {
				t.Errorf("since %s: %s", release, problem)
			}
		}
	}

	// A real break stands in for a mutation: state.SnapshotMetadata is an alias of this type.
	const snapshot = `go.etcd.io/raft/v3/raftpb.SnapshotMetadata: field Index changed from "uint64" to "*uint64"`
	problems := readForeignTypes(t, released.ThirdCommit).brokenBy(today)
	if !slices.Contains(problems, snapshot) {
		t.Fatalf("the break of 0.4 goes unnoticed: %s", snapshot)
	}
	t.Logf("caught among %d changes since 0.3: %s", len(problems), snapshot)
	for _, problem := range problems {
		known := slices.ContainsFunc(brokenInFourthRelease, func(p string) bool { return strings.HasPrefix(problem, p) })
		if !known && !isHarmless(released.FourthCommit, problem) {
			t.Errorf("since %s: %s", released.ThirdCommit, problem)
		}
	}
}

// brokenBy returns the incompatible changes in another version of the modules.
func (f foreignTypes) brokenBy(modules types.Importer) []string {
	var problems []string
	for name, had := range f {
		t := lookUp(modules, name)
		if t == nil {
			problems = append(problems, name+": the type is gone")
			continue
		}
		have := foreignMembers(t)
		for member, was := range had {
			is, exists := have[member]
			if !exists {
				problems = append(problems, fmt.Sprintf("%s: %s is gone", name, member))
			} else if was != is && withoutAliases(modules, was) != withoutAliases(modules, is) {
				problems = append(problems, fmt.Sprintf("%s: %s changed from %q to %q", name, member, was, is))
			}
		}
		for member := range have {
			if had[implementable] != "" && had[member] == "" {
				problems = append(problems, fmt.Sprintf("%s: implementations lack the new %s", name, member))
			}
		}
	}
	slices.Sort(problems)
	return problems
}

// implementable marks an interface that other packages can implement, and that therefore must not grow.
const implementable = "implementable"

func foreignMembers(t types.Type) map[string]string {
	all := members(t)
	switch u := t.Underlying().(type) {
	case *types.Interface:
		if !slices.ContainsFunc(slices.Collect(u.Methods()), func(m *types.Func) bool { return !m.Exported() }) {
			all[implementable] = "yes"
		}
	case *types.Slice: // the element has an entry of its own
		maps.DeleteFunc(all, func(member, _ string) bool { return strings.HasPrefix(member, "element's ") })
		all["underlying type"] = describe(u)
	}
	return all
}

// lookUp returns the type with a full name, or nil.
func lookUp(modules types.Importer, full string) types.Type {
	path, name := splitName(full)
	pkg, err := modules.Import(path)
	if err != nil || pkg.Scope().Lookup(name) == nil {
		return nil
	}
	return types.Unalias(pkg.Scope().Lookup(name).Type())
}

// withoutAliases lets a module move a type behind an alias.
func withoutAliases(modules types.Importer, text string) string {
	text = typeName.ReplaceAllStringFunc(text, func(name string) string {
		if t := lookUp(modules, name); t != nil {
			return describe(t)
		}
		return name
	})
	return strings.ReplaceAll(text, "interface{}", "any")
}

// foreignTypesFile has a line for each member, with the type, the member and the member's type.
func foreignTypesFile(release string) string {
	return filepath.Join("testdata", release, "foreign-types.tsv.gz")
}

func readForeignTypes(t *testing.T, release string) foreignTypes {
	t.Helper()
	file, err := os.Open(foreignTypesFile(release))
	must(t, err)
	defer func() { _ = file.Close() }()
	unzipped, err := gzip.NewReader(file)
	must(t, err)
	text, err := io.ReadAll(unzipped)
	must(t, err)
	all := foreignTypes{}
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if all[cells[0]] == nil {
			all[cells[0]] = map[string]string{}
		}
		all[cells[0]][cells[1]] = cells[2]
	}
	return all
}

func TestForeignTypeChanges(t *testing.T) {
	const api = `import "example.com/dep"; type Options struct{ Hook func() []*dep.T; hidden dep.Hidden }`
	load := func(dependency string) *declarations {
		d := newDeclarations(nil)
		for path, source := range map[string]string{module: api, "example.com/dep": dependency} {
			dir := t.TempDir()
			must(t, os.WriteFile(filepath.Join(dir, "a.go"), []byte("package "+filepath.Base(path)+";"+source), 0o600))
			d.listed[path] = listed{ImportPath: path, Dir: dir, GoFiles: []string{"a.go"}}
		}
		return d
	}
	const dependency = `type T struct{ In Inner; Log Logger }; func (T) Size(unit int) int
		type Inner struct{ N int }; type Logger interface{ Print() }; type Hidden string`
	recorded := load(dependency).exposed(t)
	for _, row := range []struct{ name, from, to, want string }{
		{"new field", "N int", "N, M int", ""},
		{"renamed parameter", "unit int", "u int", ""},
		{"type behind an alias", "type Inner struct", "type Inner = Moved; type Moved struct", ""},
		{"type that is not exposed", "Hidden string", "Hidden int", ""},
		{"nested field", "N int", "N *int", `dep.Inner: field N changed from "int" to "*int"`},
		{"removed method", "Size(", "size(", "dep.T: method Size is gone"},
		{"pointer receiver", "(T)", "(*T)", "dep.T: method Size is gone"},
		{"no longer comparable", "N int", "N int; _ []int", "dep.T: comparable is gone"},
		{"larger interface", "Print()", "Print(); Flush()", "dep.Logger: implementations lack the new method Flush"},
		{"renamed type", "Inner", "Other", "dep.Inner: the type is gone"},
	} {
		got := strings.Join(recorded.brokenBy(load(strings.ReplaceAll(dependency, row.from, row.to))), "\n")
		if !strings.Contains(got, row.want) || (row.want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", row.name, got, row.want)
		}
	}
}
