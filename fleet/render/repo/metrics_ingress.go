package repo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/series"
	"github.com/atollhq/atoll/internal/contract/traffic"
)

// readIngressTarget reads what a rule on the ingress's figures has in place of pods and a port.
func readIngressTarget(m *wire.MetricRule, f map[string]value) {
	if m.Ingress = f["ingress"].text(); m.Ingress == "" || strings.Contains(m.Ingress, "/") {
		f["ingress"].finding("is not a name", "write the name of an Ingress, HTTPRoute or GRPCRoute, without its namespace")
	}
	for _, key := range []string{"pods", "port"} {
		if x := f[key]; !x.null() {
			x.finding("does not go with ingress", "write one rule for the ingress's figures and one for the pods' metrics")
		}
	}
	if m.Path = ""; !f["path"].null() {
		if m.Path = f["path"].text(); !strings.HasPrefix(m.Path, "/") {
			f["path"].finding("must be a path that begins with /", "write one of the Ingress's paths, such as /orders")
		}
	}
}

// readRuleSeries reads a ratio's or quantile's selector. That of an ingress rule may be left out, and its series are known:
// one that would match none of them is refused, because it would pass every release.
func readRuleSeries(m *wire.MetricRule, parent value, f map[string]value, key, ofIngress string) string {
	if m.Ingress == "" {
		return readSeries(parent, f, key)
	}
	if f[key].null() {
		return ofIngress
	}
	text := readSeries(parent, f, key)
	selector, err := series.Parse(text)
	if err != nil {
		return text
	}
	if name, _, _ := strings.Cut(ofIngress, "{"); selector.Name != name {
		f[key].finding("is not a metric of the ingress", "leave it out, or select from %s", name)
	}
	var statuses []string
	if selector.Name == traffic.RequestsMetric {
		for status := range traffic.Statuses {
			statuses = append(statuses, status.String())
		}
	}
	for _, matcher := range selector.Matchers {
		switch {
		case matcher.Label == "path" || matcher.Label == "backend":
		case matcher.Label != traffic.StatusLabel || statuses == nil:
			f[key].finding(fmt.Sprintf("cannot select by the label %s", matcher.Label), "use path, backend or, in a ratio, status")
		case !slices.ContainsFunc(statuses, matcher.Matches):
			f[key].finding("matches no status", "choose among %s", strings.Join(statuses, ", "))
		}
	}
	return text
}
