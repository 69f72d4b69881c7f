package render

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// checkMetricRules holds an app with metric rules back from older sites, and warns of rules that would not do what
// their author expects.
func (w *work) checkMetricRules(v *variant) {
	for i, rule := range v.app.Health {
		if rule.Metrics == nil {
			continue
		}
		v.requires = max(v.requires, wire.CapabilityRuns)
		warn := func(text, try string) {
			w.warnOf(repo.Finding{
				File: v.app.File, Line: v.app.HealthLine, Key: fmt.Sprintf("health[%d]", i), Text: "rule " + rule.Name + " " + text, Try: try,
			})
		}
		switch s := v.app.Strategy; {
		case rule.Metrics.OnBreach != wire.BreachHalt:
		case len(s.AllWaves()) == 1:
			warn("cannot halt a release: the strategy has no waves, so all sites get it before any has judged it",
				"add waves to the strategy, or set onBreach to rollback or observe")
		case s.Halt.Failures == 0 && s.Halt.FailedPercent == 0:
			warn("cannot halt a release: the strategy has no halt rule", "set halt.failures or halt.failedPercent in the strategy")
		}
		selector, err := labels.Parse(rule.Metrics.Pods)
		if err == nil && len(v.objects) > 0 && !slices.ContainsFunc(v.objects, func(o *object) bool { return hasPods(o, selector) }) {
			warn("selects no pod template of the app with "+rule.Metrics.Pods, "correct pods, unless an operator creates them")
		}
	}
}

// hasPods reports whether an object is, or is the template of, a pod that a selector matches.
func hasPods(o *object, selector labels.Selector) bool {
	path := []string{"spec", "template", "metadata", "labels"}
	if o.is("", "Pod") {
		path = path[2:]
	}
	var set labels.Set
	return convert(dryrun.At(o.data, path), &set) && set != nil && selector.Matches(set)
}
