package render

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timezone"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/substitute"
	"github.com/atollhq/atoll/pkg/config"
)

// substitutionOf returns the rules for ${...} in a variant's objects.
func substitutionOf(v *variant) substitute.Rules {
	rules := substitute.Rules{Mode: v.app.Substitution, Declared: slices.Sorted(maps.Keys(v.app.Variables)), Requested: substitute.Builtin()}
	if v.app.Engine == repo.Helm {
		rules.Requested = substitute.Requested(&v.helm.chart)
	}
	return rules
}

// protectText escapes every ${...} that is not a variable. It refuses a near miss of a variable in the user's own text, which
// is not a chart or a remote base, and warns of names that may have been meant as variables.
func (w *work) protectText(v *variant) {
	rules := substitutionOf(v)
	v.helm.chart.Substitution = rules.Mode
	var undeclared []string
	check := func(tree any, finding func(at []string, text, try string) repo.Finding) {
		if rules.Mode == wire.SubstituteOff || wire.Untouched(tree) {
			return
		}
		for _, r := range substitute.References(tree) {
			if r.Escaped || (r.Closed && slices.Contains(slices.Concat(rules.Declared, substitute.Builtin()), r.Name)) {
				continue
			}
			if meant := nearMiss(r.Name, rules.Declared); meant != "" {
				w.add(finding(r.Path, fmt.Sprintf("${%s} is no variable of the app", r.Name),
					fmt.Sprintf("did you mean ${%s}? For the text itself write $${, or set `substitute: off` in app.yaml", meant)))
			} else if wire.ValidVariable(r.Name) && r.Name != strings.ToUpper(r.Name) && !slices.Contains(undeclared, "${"+r.Name+"}") {
				undeclared = append(undeclared, "${"+r.Name+"}")
			}
		}
	}
	for _, l := range v.helm.values {
		check(l.tree(), l.finding)
	}
	for _, o := range v.all() {
		if v.app.Engine != repo.Helm && !strings.Contains(o.file, fetch.MountDir) {
			check(o.data, o.finding)
		}
		if v.app.Engine != repo.Helm || rules.Mode != wire.SubstituteAuto {
			rules.Protect(o.data)
			continue
		}
		references := substitute.References(o.data)
		if text := doubtAbout(references, rules, rules.Protect(o.data)); text != "" && !wire.Untouched(o.data) {
			v.warnings = append(v.warnings, repo.Finding{File: o.file, Text: text})
		}
	}
	if len(undeclared) > 0 && rules.Mode == wire.SubstituteAuto {
		v.warnings = append(v.warnings, repo.Finding{File: v.app.File, Text: "left as written, because the app declares no such variable: " +
			someOf(undeclared) + "; `substitute: variables` ends this warning"})
	}
}

// doubtAbout returns a warning where a template's text could be read both as atoll's syntax and as the chart's own.
func doubtAbout(references []substitute.Reference, rules substitute.Rules, foreign bool) string {
	for _, r := range references {
		builtin := !r.Escaped && slices.Contains(substitute.Builtin(), r.Name) && !slices.Contains(rules.Requested, r.Name)
		switch {
		case builtin && foreign:
			return fmt.Sprintf("${%s} stays as written, like the chart's other ${...}; to substitute it, use it in the app's values", r.Name)
		case !foreign && len(rules.Declared) == 0 && (builtin || r.Escaped):
			return "atoll substitutes ${site}, ${timezone} and $${ here, unlike Helm; `substitute: variables` in app.yaml leaves them as written"
		}
	}
	return ""
}

// nearMiss returns the variable that a name was probably meant to be. A name in capitals is an environment variable, and
// short words are too close to one another to judge.
func nearMiss(name string, declared []string) string {
	word := strings.TrimSpace(name)
	if end := strings.IndexAny(word, ":-=?+ \n"); end >= 0 {
		word = word[:end]
	}
	known := slices.Concat(declared, substitute.Builtin())
	if word == strings.ToUpper(word) {
		known = slices.DeleteFunc(known, func(k string) bool { return k != strings.ToUpper(k) })
	}
	if i := slices.IndexFunc(known, func(k string) bool { return strings.EqualFold(k, strings.ReplaceAll(word, "_", "")) || k == word }); i >= 0 {
		return known[i]
	}
	if len(word) < 4 {
		return ""
	}
	return config.Nearest(word, slices.DeleteFunc(known, func(k string) bool { return k == repo.VariableSite }))
}

// builtins reports which of the variables that need no declaration a variant uses.
func (w *work) builtins(v *variant) map[string]bool {
	used := map[string]bool{}
	if v.made != nil {
		for _, name := range substitute.Builtin() {
			used[name] = slices.Contains(v.madeVariables, name)
		}
		return used
	}
	if slices.ContainsFunc(v.objects, func(o *object) bool { return timezone.Missing(o.data) }) {
		used[repo.VariableTimeZone] = true // the site completes the schedule
	}
	for _, o := range v.all() {
		if wire.Untouched(o.data) {
			continue
		}
		for _, r := range substitute.References(o.data) {
			if !r.Escaped && (slices.Contains(substitute.Builtin(), r.Name) || r.Name == emptyText) {
				used[r.Name] = true
			}
		}
	}
	if v.helm.atSite {
		for _, name := range substitute.Requested(&v.helm.chart) {
			used[name] = true
		}
	}
	return used
}
