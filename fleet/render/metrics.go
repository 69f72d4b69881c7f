package render

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/series"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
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
		mistake := targetMistake
		if rule.Metrics.Ingress != "" {
			v.requires, mistake = max(v.requires, wire.CapabilityIngressRules), ingressMistake
		}
		warn := func(text, try string) {
			w.warnOf(repo.Finding{
				File: v.app.File, Line: v.app.HealthLine, Key: fmt.Sprintf("health[%d]", i), Text: "rule " + rule.Name + " " + text, Try: try,
			})
		}
		if rule.Metrics.OnBreach == wire.BreachHalt && len(v.app.Strategy.AllWaves()) == 1 {
			warn("cannot halt a release: the strategy has no waves, so all sites may get it before any has judged it",
				"add waves to the strategy, or set onBreach to rollback or observe")
		}
		if text, try := mistake(v, rule.Metrics); text != "" {
			warn(text, try)
		}
		if ratio := rule.Metrics.Ratio; ratio != nil {
			bad, _ := series.Parse(ratio.Bad) // package repo has checked it
			if at := slices.IndexFunc(bad.Matchers, series.Matcher.MeantAsPattern); at >= 0 {
				m := bad.Matchers[at]
				warn(fmt.Sprintf("compares the label %s with the plain text %q", m.Label, m.Value), "write =~ or !~ for a regular expression")
			}
		}
	}
}

// targetMistake says why a rule would scrape none of the pods that an app's objects describe, or returns "".
func targetMistake(v *variant, rule *wire.MetricRule) (text, try string) {
	selector, err := labels.Parse(rule.Pods)
	if err != nil || len(v.objects) == 0 {
		return "", ""
	}
	text, try = "selects no pod template of the app with "+rule.Pods, "correct pods, unless an operator creates them"
	for _, o := range v.objects {
		pod := o.data
		if !o.is("", "Pod") {
			pod, _ = dryrun.At(o.data, []string{"spec", "template"}).(map[string]any)
		}
		var set labels.Set
		switch namespace := cmp.Or(o.id().Namespace, v.app.Namespace, "default"); {
		case !manifest.Convert(dryrun.At(pod, []string{"metadata", "labels"}), &set) || set == nil || !selector.Matches(set):
		case namespace != rule.Namespace:
			text, try = fmt.Sprintf("looks in namespace %s, and %s is not there", rule.Namespace, o.id()), "correct namespace"
		case !hasPort(pod, rule.Port):
			text, try = fmt.Sprintf("names the port %s, which %s does not have", rule.Port, o.id()), "give the port's number or its name"
		default:
			return "", ""
		}
	}
	return text, try
}

// ingressMistake says why a rule would count none of the requests to an app's own Ingresses and routes, or returns "".
func ingressMistake(v *variant, rule *wire.MetricRule) (text, try string) {
	text, try = "names no Ingress or route of the app in namespace "+rule.Namespace, "correct ingress or namespace, unless another app has "+rule.Ingress
	for _, o := range v.objects {
		isIngress := o.is("networking.k8s.io", "Ingress")
		isRoute := o.is("gateway.networking.k8s.io", "HTTPRoute") || o.is("gateway.networking.k8s.io", "GRPCRoute")
		switch {
		case !isIngress && !isRoute, o.id().Name != rule.Ingress, cmp.Or(o.id().Namespace, v.app.Namespace, "default") != rule.Namespace:
		case isIngress && rule.Path != "" && !hasPath(o, rule.Path):
			text, try = fmt.Sprintf("names the path %s, which %s does not have", rule.Path, o.id()), "write one of its paths"
		default:
			return "", ""
		}
	}
	return text, try
}

func hasPath(ingress *object, path string) bool {
	type entry struct{ Path string }
	type rule struct{ HTTP struct{ Paths []entry } }
	var spec struct{ Rules []rule }
	return !manifest.Convert(ingress.data["spec"], &spec) || slices.ContainsFunc(spec.Rules, func(r rule) bool {
		return slices.ContainsFunc(r.HTTP.Paths, func(e entry) bool { return strings.TrimRight(e.Path, "/") == strings.TrimRight(path, "/") })
	})
}

// hasPort reports whether a pod may serve a port. Only a name has to be declared.
func hasPort(pod wire.Manifest, port string) bool {
	type container struct{ Ports []struct{ Name string } }
	var spec struct{ Containers, InitContainers []container }
	if _, err := strconv.Atoi(port); err == nil || !manifest.Convert(pod["spec"], &spec) {
		return true
	}
	return slices.ContainsFunc(append(spec.Containers, spec.InitContainers...), func(c container) bool {
		return slices.Contains(c.Ports, struct{ Name string }{port})
	})
}

// changedRules warns of the health rules that an app loses or changes. They are no objects, so the plan's counts would
// not tell a reviewer that a safeguard goes.
func (c *comparison) changedRules(app string) (warnings []string) {
	for change := range c.changes[app] {
		if change[0] == change[1] {
			continue
		}
		before, after := c.contents(change[0]).bundle, c.contents(change[1]).bundle
		if before == nil || after == nil {
			continue
		}
		for _, old := range before.Health {
			switch {
			case !slices.ContainsFunc(after.Health, func(r wire.HealthRule) bool { return r.Name == old.Name }):
				warnings = append(warnings, fmt.Sprintf("app %s loses its health rule %s", app, old.Name))
			case !slices.ContainsFunc(after.Health, func(r wire.HealthRule) bool { return reflect.DeepEqual(r, old) }):
				warnings = append(warnings, fmt.Sprintf("app %s changes its health rule %s", app, old.Name))
			}
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}
