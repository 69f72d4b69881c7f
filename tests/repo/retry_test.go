package repo_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

// delayName tells delays from sizes by name, because the rules do not load types.
var delayName = regexp.MustCompile(
	`(?i)pause|wait|delay|retry|backoff|sleep|interval|timeout|dwell|after|\btime\.|\bd\b`)

// privateRetries finds product code that repeats internal/retry.
func privateRetries(tr tree) []string {
	var found []string
	for _, f := range tr.files {
		if f.isTest() || layer(f.dir()) == outside || f.dir() == "internal/retry" {
			continue
		}
		for n := range ast.Preorder(f.syntax) {
			if isSleep(n) {
				found = append(found, tr.position(n.Pos())+": a private sleep: use Sleep of internal/retry")
			} else if isBackoff(n) {
				found = append(found, tr.position(n.Pos())+": a hand-written backoff: use Backoff of internal/retry")
			}
		}
	}
	return found
}

// isSleep reports a function of a context and a duration that has no loop, and selects on only a timer and Done.
func isSleep(n ast.Node) bool {
	var signature *ast.FuncType
	switch fn := n.(type) {
	case *ast.FuncDecl:
		signature = fn.Type
	case *ast.FuncLit:
		signature = fn.Type
	}
	if signature == nil || !sleepSignature.MatchString(types.ExprString(signature)) {
		return false
	}
	receives := ""
	for n := range ast.Preorder(n) {
		switch n := n.(type) {
		case *ast.ForStmt, *ast.RangeStmt, *ast.SendStmt:
			return false
		case *ast.UnaryExpr:
			if n.Op == token.ARROW {
				receives += types.ExprString(n.X) + ";"
			}
		}
	}
	return sleepReceives.MatchString(receives)
}

var (
	sleepSignature = regexp.MustCompile(`^func\((\w+ context\.Context, )?\w+ time\.Duration\)`)
	sleepReceives  = regexp.MustCompile(`^((time\.After\(\w+\)|\w+\.C|[\w.]+\.Done\(\));){2}$`)
)

// isBackoff reports a delay that is shifted by a count, or assigned its own double.
func isBackoff(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		_, fixed := n.Y.(*ast.BasicLit)
		return n.Op == token.SHL && !fixed && delayName.MatchString(types.ExprString(n.X))
	case *ast.CallExpr:
		return types.ExprString(n.Fun) == "time.Duration" && powerOfTwo.MatchString(types.ExprString(n))
	case *ast.AssignStmt:
		for i, rhs := range n.Rhs {
			name, value := lastName(n.Lhs[i]), types.ExprString(rhs)
			inPlace := slices.Contains([]string{"*=2", "<<=1", "+=" + name}, n.Tok.String()+value)
			if (inPlace || doubles(rhs, name)) && delayName.MatchString(name+" "+value) {
				return true
			}
		}
	}
	return false
}

var powerOfTwo = regexp.MustCompile(`\b1 << \D|math\.Pow\(2,`)

// doubles reports whether e multiplies a variable or field of that name by two.
func doubles(e ast.Expr, name string) bool {
	for n := range ast.Preorder(e) {
		if b, ok := n.(*ast.BinaryExpr); ok && b.Op == token.MUL {
			if x, y := lastName(b.X), lastName(b.Y); (x == "2" && y == name) || (x == name && y == "2") {
				return true
			}
		}
	}
	return false
}

func lastName(e ast.Expr) string {
	if field, ok := e.(*ast.SelectorExpr); ok {
		return field.Sel.Name
	}
	return types.ExprString(e)
}

func TestPrivateRetries(t *testing.T) {
	const nap = "func nap(ctx context.Context, d time.Duration) { select { case <-ctx.Done(): "
	for source, want := range map[string]int{
		nap + "case <-time.After(d): } }":                        1,
		nap + "case <-timer.C: } }":                              1,
		nap + "case <-timer.C: case <-wake: } }":                 0,
		"func f() { for ; ; p = min(2*p, time.Minute) {} }":      1,
		"func f() { ok, next.pause = true, last.pause*2 }":       1,
		"func f() { delay *= 2 }":                                1,
		"func f() { use(firstRetry << failures) }":               1,
		"func f() { use(first * time.Duration(1<<failures)) }":   1,
		"func f() { size *= 2; timeout = 2*interval; n = 1<<i }": 0,
	} {
		fset := token.NewFileSet()
		syntax, err := parser.ParseFile(fset, "p.go", "package p; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		got := privateRetries(tree{fset: fset, files: []goFile{{name: "pkg/p/p.go", syntax: syntax}}})
		if len(got) != want {
			t.Errorf("%s: want %d findings, got %q", source, want, got)
		}
	}
}
