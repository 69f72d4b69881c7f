// Command errorchecks runs errcheck, errorlint, ineffassign and the check for parentheses on one loading of the packages.
// Their own commands would each load them, and errcheck's would type-check all of Kubernetes from source.
package main

import (
	"bytes"
	"os"
	"regexp"

	"github.com/gordonklaus/ineffassign/pkg/ineffassign"
	"github.com/kisielk/errcheck/errcheck"
	"github.com/polyfloyd/go-errorlint/errorlint"
	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/multichecker"
)

func main() {
	multichecker.Main(
		// A deferred call has nowhere to return its error, and an error that is received from a channel is no call's.
		exceptLines(errcheck.Analyzer, `^\s*(defer |<-|case <-)`),
		exceptLines(errorlint.NewAnalyzer(), `nolint:errorlint`),
		ineffassign.Analyzer,
		parentheses,
	)
}

// exceptLines makes an analyzer drop its findings in source lines that match a pattern.
func exceptLines(a *analysis.Analyzer, pattern string) *analysis.Analyzer {
	exempt, run := regexp.MustCompile(pattern), a.Run
	a.Run = func(pass *analysis.Pass) (any, error) {
		filtered := *pass
		filtered.Report = func(d analysis.Diagnostic) {
			at := pass.Fset.PositionFor(d.Pos, false)
			if source, err := os.ReadFile(at.Filename); err == nil && at.Offset <= len(source) {
				line, _, _ := bytes.Cut(source[at.Offset-at.Column+1:], []byte("\n"))
				if exempt.Match(line) {
					return
				}
			}
			pass.Report(d)
		}
		return run(&filtered)
	}
	return a
}
