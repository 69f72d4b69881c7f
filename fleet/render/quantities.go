package render

import (
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/quantity"
)

// hugeQuantities finds the quantities that would keep a site's API server computing for hours. No allow excuses them.
func (w *work) hugeQuantities(o *object, filled map[string]any) (findings repo.Findings) {
	apiVersion := textAt(filled, "apiVersion")
	eachHugeNumber(filled, make([]string, 0, 16), func(path []string) {
		if !w.kinds.IsQuantity(apiVersion, o.kind(), path) {
			return
		}
		f := o.finding(path, quantity.ErrHuge.Error(), "write a size as 128Mi, and CPU as 500m or 2")
		if f.Line == 0 { // a template has the key in the middle of a line
			f.Line = 1 + slices.IndexFunc(o.text, func(line string) bool { return strings.Contains(line, path[len(path)-1]+":") })
		}
		findings = append(findings, f)
	})
	return findings
}

func eachHugeNumber(node any, path []string, visit func(path []string)) {
	switch x := node.(type) {
	case map[string]any:
		for key, child := range x {
			eachHugeNumber(child, append(path, key), visit)
		}
	case []any:
		for i, child := range x {
			eachHugeNumber(child, append(path, strconv.Itoa(i)), visit)
		}
	case string:
		if quantity.Huge(x) {
			visit(path)
		}
	}
}

// refuseHugeValues keeps an app from the sites whose variables put a huge quantity into it. Unlike the other checks with
// values, this one covers every site, and released commits too.
func (w *work) refuseHugeValues() {
	type use struct {
		v      *variant
		values string
	}
	known := map[use]repo.Findings{}
	for _, s := range w.sites {
		for _, a := range s.apps {
			if !a.hugeNumber {
				continue
			}
			findings, checked := known[use{a.v, a.key}]
			if !checked {
				for _, o := range a.v.all() {
					findings = append(findings, w.hugeQuantities(o.named(), manifest.Fill(o.data, w.valuesAt(a)))...)
				}
				findings = findings.Sorted()
				known[use{a.v, a.key}] = findings
			}
			for _, f := range findings {
				a.refuse(f.Key+": "+quantity.ErrHuge.Error(), "correct the variable ("+s.whereToEdit()+")")
				if w.authors(s) {
					w.add(s.withVariables(f))
				}
			}
		}
	}
}

// withVariables names the site whose values a finding is about. s is nil for a finding that holds at every site.
func (s *place) withVariables(f repo.Finding) repo.Finding {
	if s != nil {
		f.Text += " (with the variables of site " + s.name + ")"
	}
	return f
}
