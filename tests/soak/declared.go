package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

// systemDirs are the packages in which every test must declare its tier.
var systemDirs = []string{"tests/fleet", "tests/site", "tests/e2e", "tests/dashboard", "tests/lab/vm"}

var (
	declaration = regexp.MustCompile(
		`^tier\.(Smoke|CI|Full|Soak)\(t, (?:([1-9]\d*) \* )?time\.(Minute|Second)((?:, tier\.\w+)*)\)$`)
	fuzzTarget = regexp.MustCompile(`(?m)^func (Fuzz\w*)\(`)
)

// declaredTests reads the calls of package tier from the source, because linking every package would take minutes.
func declaredTests(tree fs.FS) ([]unit, error) {
	var units []unit
	var problems []error
	err := eachTestFile(tree, []string{"tests"}, func(name string, source []byte) error {
		fset, dir := token.NewFileSet(), path.Dir(name)
		file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok || fn.Recv != nil || !strings.HasPrefix(fn.Name.Name, "Test") || fn.Name.Name == "TestMain" {
				continue
			}
			first := firstCall(fn)
			switch u, ok := parseDeclaration(dir, fn.Name.Name, first); {
			case ok:
				units = append(units, u)
			case strings.HasPrefix(first, "tier.Manual("):
			case slices.Contains(systemDirs, dir) || strings.HasPrefix(first, "tier."):
				problems = append(problems, fmt.Errorf("%s: %s must begin with a line like tier.Soak(t, 5*time.Minute), "+
					"with the duration as N*time.Minute or N*time.Second", fset.Position(fn.Pos()), fn.Name))
			}
		}
		return nil
	})
	return units, errors.Join(append(problems, err)...)
}

func firstCall(fn *ast.FuncDecl) string {
	if fn.Body != nil && len(fn.Body.List) > 0 {
		if call, ok := fn.Body.List[0].(*ast.ExprStmt); ok {
			return types.ExprString(call.X)
		}
	}
	return ""
}

func parseDeclaration(dir, test, call string) (unit, bool) {
	m := declaration.FindStringSubmatch(call)
	if m == nil {
		return unit{}, false
	}
	takes, err := time.ParseDuration(cmp.Or(m[2], "1") + strings.ToLower(m[3][:1]))
	return unit{
		name: path.Base(dir) + "/" + test, tier: strings.ToLower(m[1]), takes: takes, dir: dir, test: test,
		needs: strings.Split(m[4], ", tier.")[1:],
	}, err == nil
}

func fuzzTargets(tree fs.FS) ([]unit, error) {
	var units []unit
	err := eachTestFile(tree, []string{"pkg", "fleet", "internal", "scripts"}, func(name string, source []byte) error {
		for _, m := range fuzzTarget.FindAllSubmatch(source, -1) {
			dir, target := path.Dir(name), string(m[1])
			u := step("fuzz/"+dir+"/"+target, 2, "fuzz ./"+dir+" "+target)
			u.env = []string{"ATOLL_FUZZ_FOR=1m"}
			units = append(units, u)
		}
		return nil
	})
	return units, err
}

func eachTestFile(tree fs.FS, roots []string, visit func(name string, source []byte) error) error {
	return fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		top, _, _ := strings.Cut(name, "/")
		switch {
		case err != nil || name == ".":
			return err
		case entry.IsDir() && (entry.Name() == "testdata" || !slices.Contains(roots, top)):
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		return visit(name, source)
	})
}
