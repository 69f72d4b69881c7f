package repo

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/labels"
)

// Permits reports whether the app may run at a site with such labels, whatever its targets say.
func (a *App) Permits(siteLabels map[string]string) bool {
	return a.Require == nil || a.Require.Matches(labelSet(siteLabels))
}

// AimsOutside reports whether a target selects a site that require excludes.
func (a *App) AimsOutside(siteLabels map[string]string, cohorts []string) bool {
	return !a.Permits(siteLabels) && slices.ContainsFunc(a.Targets, func(t Target) bool { return t.Matches(siteLabels, cohorts) })
}

// readRequire runs after the targets are read, because an app without any is for all sites that it permits.
func (l *loader) readRequire(a *App, fields map[string]value) {
	f, ok := fields["require"]
	if !ok {
		return
	}
	// An empty selector matches every site, which is never what the author of a restriction meant.
	if f.null() || f.node.Kind != yaml.ScalarNode || strings.TrimSpace(f.node.Value) == "" {
		f.finding("must be one label selector", "write it as `require: region=eu` or `require: region in (de,fr)`")
		return
	}
	a.Require, a.RequireLine = l.readSelector(f), f.node.Line
	if len(a.Targets) == 0 {
		a.Targets = []Target{{Sites: a.Require}}
	}
}

// ExcludingLabels describes the labels by which a selector excludes a site, as "region=cn" or "no label region".
func ExcludingLabels(selector labels.Selector, siteLabels map[string]string) string {
	var parts []string
	terms, _ := selector.Requirements()
	for _, term := range terms {
		switch value, has := siteLabels[term.Key()]; {
		case term.Matches(labelSet(siteLabels)):
		case has:
			parts = append(parts, term.Key()+"="+value)
		default:
			parts = append(parts, "no label "+term.Key())
		}
	}
	return strings.Join(slices.Compact(parts), " and ")
}
