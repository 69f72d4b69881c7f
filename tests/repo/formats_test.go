package repo_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	formatsPage = "docs/reference/formats.md"
	fixturesDir = "tests/compat/testdata/"
	howToRecord = "tests/compat/README.md says how to add a format"
)

// notStored are the markers that belong to no stored format of atoll.
var notStored = exceptions{
	"fleet/api/hubapi/regionapi.Report":   "a protocol",
	"fleet/cli.castHeader":                "another project's format",
	"fleet/api/hubapi/regionapi.Sync":     "a protocol",
	"fleet/internal/layerdelta.gzipMagic": "another project's format",
	"fleet/internal/layerdelta.zstdMagic": "another project's format",
	"fleet/render/worker.magic":           "a protocol between processes of one binary",
	"pkg/formation/discovery.magic":       "a protocol",
	"pkg/ingress/control.magic":           "a protocol",
	"pkg/network/endpoints.report":        "a protocol",
	"pkg/volume/control.Hello":            "a protocol",
	"pkg/volume/control.magic":            "a protocol",
	"pkg/volume/ext4.magic":               "another project's format",
	"pkg/volume/peer.magic":               "a protocol",
	"pkg/volume/store.lostMagic":          "the filling of a block that cannot be read",
}

// TestFormatsHaveFixtures ties the source to the page of formats, and that page to fixtures and their tests.
func TestFormatsHaveFixtures(t *testing.T) {
	tr := parseTree(t)
	page := tr.read(formatsPage)
	proofs := readProofs(t, tr)
	for _, problem := range unprovenFormats(tr, page, proofs) {
		t.Errorf("%s; %s", problem, howToRecord)
	}

	// The check must notice each kind of gap.
	syntax, err := parser.ParseFile(tr.fset, "new.go", `package records
const typed versioned.Format = 1
const called, fileMagic, kindNew, keyNew = versioned.Format(1), "ATNEW", sites.Kind("new"), "new/"
type marked struct{ Format int `+"`json:\"format\"`"+` }`, 0)
	if err != nil {
		t.Fatal(err)
	}
	tr.files = append(tr.files, goFile{name: "fleet/agent/records/new.go", syntax: syntax})
	proofs = []proof{{definition: "pkg/gone.go", fixture: "none.json", testFile: proofs[0].testFile, test: "TestNone"}}
	noticed := strings.Join(unprovenFormats(tr, "| [New](../../pkg/new.go) | |\n", proofs), "\n")
	for _, want := range []string{
		"records.typed marks", "records.called marks", "records.fileMagic marks", "records.kindNew marks", "records.keyNew marks",
		"records.marked marks", "pkg/new.go has no fixture", "links to pkg/gone.go", "no such fixture", "no such test",
	} {
		if !strings.Contains(noticed, want) {
			t.Errorf("after the mutations, no problem says %q", want)
		}
	}
}

// proof is a line of tests/compat/formats-*.tsv.
type proof struct {
	where          string
	definition     string   // the file to which the page links
	markers        []string // DIRECTORY.NAME
	fixture        string
	testFile, test string
}

func readProofs(t *testing.T, tr tree) (proofs []proof) {
	t.Helper()
	for _, table := range []string{"tests/compat/formats-site.tsv", "tests/compat/formats-hub.tsv"} {
		for i, line := range strings.Split(tr.read(table), "\n") {
			if line == "" || line[0] == '#' {
				continue
			}
			where, cells := fmt.Sprintf("%s:%d", table, i+1), strings.Split(line, "\t")
			if len(cells) != 4 {
				t.Fatalf("%s has %d cells, and needs a definition, markers, a fixture and a test", where, len(cells))
			}
			p := proof{where: where, definition: cells[0], fixture: cells[2]}
			p.testFile, p.test, _ = strings.Cut(cells[3], ":")
			for _, marker := range strings.Fields(strings.TrimPrefix(cells[1], "-")) {
				file, name, elsewhere := strings.Cut(marker, ":")
				if !elsewhere {
					file, name = p.definition, marker
				}
				p.markers = append(p.markers, path.Dir(file)+"."+name)
			}
			proofs = append(proofs, p)
		}
	}
	return proofs
}

func unprovenFormats(tr tree, page string, proofs []proof) (problems []string) {
	listed, markers := listedFormats(page), formatMarkers(tr)
	unproven, unlisted := maps.Clone(listed), map[string]string{}
	for marker, at := range markers {
		unlisted[marker] = fmt.Sprintf("%s: %s marks a format that has no fixture", at, marker)
	}
	for _, p := range proofs {
		delete(unproven, p.definition)
		if !listed[p.definition] {
			problems = append(problems, fmt.Sprintf("%s: no format in %s links to %s", p.where, formatsPage, p.definition))
		}
		for _, marker := range p.markers {
			delete(unlisted, marker)
		}
		problems = append(problems, p.problems(tr)...)
	}
	for _, definition := range slices.Sorted(maps.Keys(unproven)) {
		problems = append(problems, fmt.Sprintf("%s: the format in %s has no fixture", formatsPage, definition))
	}
	return append(problems, notStored.filter(unlisted)...)
}

func (p proof) problems(tr tree) (problems []string) {
	if !slices.ContainsFunc(tr.names, func(name string) bool { return within(name, fixturesDir+p.fixture) }) {
		problems = append(problems, fmt.Sprintf("%s: there is no such fixture as %s", p.where, p.fixture))
	}
	if !strings.Contains(tr.read(p.testFile), "\nfunc "+p.test+"(") {
		return append(problems, fmt.Sprintf("%s: there is no such test as %s in %s", p.where, p.test, p.testFile))
	}
	// A helper in another file may open it.
	opens := func(f goFile) bool {
		return f.isTest() && f.dir() == path.Dir(p.testFile) && strings.Contains(tr.read(f.name), p.fixture+`"`)
	}
	if !opens(goFile{name: p.testFile}) && !slices.ContainsFunc(tr.files, opens) {
		problems = append(problems, fmt.Sprintf("%s: the tests in %s do not name %s", p.where, path.Dir(p.testFile), p.fixture))
	}
	return problems
}

var linkTarget = regexp.MustCompile(`\]\(([^)#]+)`)

// listedFormats returns the files to which the first column of a table links, above the section about tokens.
func listedFormats(page string) map[string]bool {
	stored, _, _ := strings.Cut(page, "\n## Tokens\n")
	listed := map[string]bool{}
	for line := range strings.Lines(stored) {
		if row, ok := strings.CutPrefix(line, "| "); ok {
			cell, _, _ := strings.Cut(row, " | ")
			for _, link := range linkTarget.FindAllStringSubmatch(cell, -1) {
				listed[path.Join(path.Dir(formatsPage), link[1])] = true
			}
		}
	}
	return listed
}

// formatMarkers returns the position of each declaration in the product that looks like part of a stored format.
func formatMarkers(tr tree) map[string]string {
	markers := map[string]string{}
	for _, f := range tr.files {
		if f.isTest() || !withinAny(f.name, []string{"pkg", "fleet", "internal"}) {
			continue
		}
		for _, decl := range f.syntax.Decls {
			general, ok := decl.(*ast.GenDecl)
			if !ok {
				continue
			}
			for _, spec := range general.Specs {
				for _, name := range markersIn(f.dir(), spec) {
					markers[f.dir()+"."+name.Name] = tr.position(name.Pos())
				}
			}
		}
	}
	return markers
}

var (
	magicName    = regexp.MustCompile(`^magic$|Magic$`)
	agentKeyName = regexp.MustCompile(`^[kK]ey[A-Z]`)
	versionTag   = regexp.MustCompile(`json:"(format|version)[",]`)
)

func markersIn(dir string, spec ast.Spec) (names []*ast.Ident) {
	switch spec := spec.(type) {
	case *ast.TypeSpec:
		if fields, ok := spec.Type.(*ast.StructType); ok && slices.ContainsFunc(fields.Fields.List, isVersionField) {
			return []*ast.Ident{spec.Name}
		}
	case *ast.ValueSpec:
		for i, value := range spec.Values {
			name, kind := spec.Names[i], typeOf(spec, value)
			literal, _ := value.(*ast.BasicLit)
			rowKind := kind == "sites.Kind" || (kind == "Kind" && dir == "fleet/hub/sites")
			agentKey := within(dir, "fleet/agent") && agentKeyName.MatchString(name.Name) && literal != nil && literal.Kind == token.STRING
			if kind == "versioned.Format" || rowKind || agentKey || magicName.MatchString(name.Name) {
				names = append(names, name)
			}
		}
	}
	return names
}

func isVersionField(f *ast.Field) bool {
	return f.Tag != nil && versionTag.MatchString(f.Tag.Value) && types.ExprString(f.Type) == "int"
}

// typeOf returns the type that a declaration states, or to which it converts its value.
func typeOf(spec *ast.ValueSpec, value ast.Expr) string {
	if call, ok := value.(*ast.CallExpr); ok {
		return types.ExprString(call.Fun)
	}
	if spec.Type != nil {
		return types.ExprString(spec.Type)
	}
	return ""
}
