package check

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/corefile"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// settingsProblems runs the validator that a site runs on a SiteSettings object that has passed its schema.
func (c *Commit) settingsProblems(o *Object, filled wire.Manifest, g Guesses) []schema.Problem {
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
		if !g.In(problem) {
			problems = append(problems, problem)
		}
	}
	return problems
}

// warnOfCoreDNS warns instead of refusing, because a site may run a CoreDNS of its own that reads the ConfigMap.
func (c *Commit) warnOfCoreDNS(o *Object, filled wire.Manifest, g Guesses) {
	if !o.is("", "ConfigMap") || o.id().Name != settings.CoreDNSConfigMap {
		return
	}
	data, _ := filled["data"].(wire.Manifest)
	for _, key := range slices.Sorted(maps.Keys(data)) {
		text, _ := data[key].(string)
		path := []string{"data", key}
		if !corefile.IsAddition(key) || g.In(schema.Problem{Path: path}) {
			continue
		}
		if _, err := corefile.Parse(key, text); err != nil {
			c.warnOf(o.Locate(path, "nodes will refuse this DNS addition: "+err.Error(), ""))
		}
	}
}
