package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	suiteDir = "tests/together/suite"
	// external is the directory, below its package, of an external test package. It exists only in the overlay.
	external = "externaltests"
)

// overlay is the file that `go build -overlay` reads.
type overlay struct {
	dir     string            // holds the content
	Replace map[string]string // by the path at which go sees it
}

// add makes go see content at a path below the module's root.
func (o overlay) add(name, content string) error {
	seen, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	o.Replace[seen] = filepath.Join(o.dir, name)
	if err := os.MkdirAll(filepath.Dir(o.Replace[seen]), 0o755); err != nil {
		return err
	}
	return os.WriteFile(o.Replace[seen], []byte(content), 0o644)
}

// part is the internal or the external tests of a package.
type part struct {
	dir   string // of the Go package that they become
	files []string
}

func (p *listed) parts() (parts []part) {
	for _, each := range []part{{p.relative(), p.TestGoFiles}, {path.Join(p.relative(), external), p.XTestGoFiles}} {
		if len(each.files) > 0 {
			parts = append(parts, each)
		}
	}
	return parts
}

// testName is go test's rule: the prefix, and then no lower-case letter.
var testName = regexp.MustCompile(`^(Test|Fuzz|Example)($|\P{Ll})`)

// addTests makes the test files of p ordinary ones, and exports their tests as LinkedSuite.
func (o overlay) addTests(p *listed) error {
	for _, part := range p.parts() {
		var name, tests, fuzz, main string
		for _, file := range part.files {
			original := filepath.Join(p.Dir, file)
			source, err := os.ReadFile(original)
			if err != nil {
				return err
			}
			syntax, err := parser.ParseFile(token.NewFileSet(), original, source, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			name = syntax.Name.Name
			for _, decl := range syntax.Decls {
				f, ok := decl.(*ast.FuncDecl)
				if !ok || f.Recv != nil || !testName.MatchString(f.Name.Name) {
					continue
				}
				switch id := f.Name.Name; {
				case id == "TestMain":
					main = "Main: TestMain"
				case strings.HasPrefix(id, "Test"):
					tests += fmt.Sprintf("{%q, %s},\n", id, id)
				case strings.HasPrefix(id, "Fuzz"):
					fuzz += fmt.Sprintf("{%q, %s},\n", id, id)
				default:
					return fmt.Errorf("%s would not run: write a test in place of the example", id)
				}
			}
			// The directive keeps the file's name in failures and stack traces.
			copied := fmt.Sprintf("//line %s:1\n%s", original, source)
			if err := o.add(path.Join(part.dir, strings.TrimSuffix(file, ".go")+".linked.go"), copied); err != nil {
				return err
			}
		}
		exported := fmt.Sprintf(`package %s
import (linkedtesting "testing"; linkedsuite %q)
func LinkedSuite() linkedsuite.Suite {
return linkedsuite.Suite{Dir: %q, Tests: []linkedtesting.InternalTest{%s}, Fuzz: []linkedtesting.InternalFuzzTarget{%s}, %s}
}
`, name, path.Join(module, suiteDir), p.relative(), tests, fuzz, main)
		if err := o.add(path.Join(part.dir, "zz_linked.go"), exported); err != nil {
			return err
		}
	}
	return nil
}

// addMain gives package suite a TestMain that knows the suites of a group.
func (o overlay) addMain(group []*listed) error {
	var imports, suites string
	for i, p := range group {
		for j, part := range p.parts() {
			dir, err := o.reachable(part.dir)
			if err != nil {
				return err
			}
			imports += fmt.Sprintf("import p%d_%d %q\n", i, j, path.Join(module, dir))
			suites += fmt.Sprintf("p%d_%d.LinkedSuite(),\n", i, j)
		}
	}
	return o.add(path.Join(suiteDir, "main_test.go"), fmt.Sprintf(`package suite_test
import ("testing"; %q)
%s
func TestMain(m *testing.M) { suite.Run(m, []suite.Suite{%s}) }
`, path.Join(module, suiteDir), imports, suites))
}

// reachable returns a package with the LinkedSuite of dir that the main package may import.
func (o overlay) reachable(dir string) (string, error) {
	outside, inside, hidden := strings.Cut(dir, "/internal/")
	if !hidden {
		return dir, nil
	}
	bridge := path.Join(outside, "linkedbridge", inside)
	source := fmt.Sprintf("package bridge\nimport p %q\nvar LinkedSuite = p.LinkedSuite\n", path.Join(module, dir))
	return bridge, o.add(path.Join(bridge, "bridge.go"), source)
}
