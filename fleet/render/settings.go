package render

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/corefile"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// settingsProblems runs the validator that a site runs on a SiteSettings object that has passed its schema.
func settingsProblems(o *object, filled map[string]any, g guesses) []schema.Problem {
	if !o.is(settings.Group, settings.Kind) {
		return nil
	}
	var spec settings.Spec
	if data, err := json.Marshal(filled["spec"]); err != nil || json.Unmarshal(data, &spec) != nil {
		return nil // only a guess can have the wrong type here
	}
	var problems []schema.Problem
	for _, p := range spec.Validate() {
		problem := schema.Problem{Path: append([]string{"spec"}, p.Path...), Text: p.Text, Try: p.Remedy}
		if !g.in(problem) {
			problems = append(problems, problem)
		}
	}
	return problems
}

// setsProfile reports whether a site below level wire.CapabilitySearch would refuse an object.
func setsProfile(o *object) bool {
	return o.is(settings.Group, settings.Kind) && setsAnyPath(o.data["spec"], "profile")
}

// warnOfCoreDNS warns instead of refusing, because a site may run a CoreDNS of its own that reads the ConfigMap.
func (w *work) warnOfCoreDNS(o *object, filled map[string]any, g guesses) {
	if !o.is("", "ConfigMap") || o.id().Name != settings.CoreDNSConfigMap {
		return
	}
	data, _ := filled["data"].(map[string]any)
	for _, key := range slices.Sorted(maps.Keys(data)) {
		text, _ := data[key].(string)
		path := []string{"data", key}
		if !corefile.IsAddition(key) || g.in(schema.Problem{Path: path}) {
			continue
		}
		if _, err := corefile.Parse(key, text); err != nil {
			w.warnOf(o.finding(path, "nodes will refuse this DNS addition: "+err.Error(), ""))
		}
	}
}
