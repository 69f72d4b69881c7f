package helmchart

import (
	"errors"
	"regexp"
	"strings"
	"text/template"

	chart "helm.sh/helm/v4/pkg/chart/v2"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// durationFuncs came with Helm 4.3, so sites below wire.CapabilityDurationFuncs lack them.
var durationFuncs = []string{
	"mustToDuration", "durationSeconds", "durationMilliseconds", "durationMicroseconds", "durationNanoseconds",
	"durationMinutes", "durationHours", "durationDays", "durationWeeks", "durationRoundTo", "durationTruncateTo",
}

// durationWord matches such a name unless it is that of a field or a variable.
var durationWord = regexp.MustCompile(`(^|[^\w.$])(?:` + strings.Join(durationFuncs, "|") + `)\b`)

const missingFunc = "functionOfHelm43"

// needsDurationFuncs reports whether a pass fails without durationFuncs. A search of the text would not do: the names
// are also common keys of values, and a false match would hold back an app that older sites already run.
func needsDurationFuncs(c *chart.Chart, text string, spec *wire.Chart, p pass) bool {
	mentioned := mentionsAny(text, durationFuncs...)
	eachChart(c, func(one *chart.Chart) {
		for _, f := range one.Files { // tpl can run them
			mentioned = mentioned || mentionsAny(string(f.Data), durationFuncs...)
		}
	})
	if !mentioned {
		return false
	}
	// The parser refuses an unknown function even in a branch that does not run, so the templates get an unknown name.
	p.check = func(c *chart.Chart, _ Values) error {
		eachChart(c, func(one *chart.Chart) {
			for _, f := range one.Templates {
				f.Data = durationWord.ReplaceAll(f.Data, []byte("${1}"+missingFunc))
			}
		})
		return nil
	}
	// Text that tpl parses can come from anywhere, so those calls fail when they run.
	called := false
	p.funcs = template.FuncMap{}
	for _, name := range durationFuncs {
		p.funcs[name] = func(...any) (string, error) {
			called = true
			return "", errors.ErrUnsupported
		}
	}
	p.generate = (&placeholders{}).generate
	p.lookup = func(_, _, _, _ string) (wire.Manifest, error) { return wire.Manifest{}, nil }
	_, err := p.run(spec)
	return called || (err != nil && strings.Contains(err.Error(), `function "`+missingFunc+`" not defined`))
}
