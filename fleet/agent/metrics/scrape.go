package metrics

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/series"
	"github.com/atollhq/atoll/internal/exposition"
)

const maxBuckets = 200

// query is a rule's selectors. For a quantile, total selects the buckets and bad is unused.
type query struct {
	rule       *wire.MetricRule
	bad, total series.Selector
}

func newQuery(rule *wire.MetricRule) (q query, err error) {
	q.rule = rule
	if rule.Quantile != nil {
		q.total, err = series.Parse(rule.Quantile.Histogram)
		q.total.Name += "_bucket"
	} else if q.total, err = series.Parse(rule.Ratio.Total); err == nil {
		q.bad, err = series.Parse(rule.Ratio.Bad)
	}
	if err != nil {
		return q, fmt.Errorf("a selector %w", err)
	}
	for _, matchers := range [][]series.Matcher{q.total.Matchers, q.bad.Matchers} {
		for i, m := range matchers {
			if m.Label == model.BucketLabel { // Prometheus may show le="1.0" for le="1"
				matchers[i].Value = exposition.Bound(m.Value)
			}
		}
	}
	return q, nil
}

// parse returns the samples of the query's metrics in a pod's answer, whatever their labels.
func (q query) parse(answer *http.Response) (*exposition.Page, error) {
	histogram := strings.TrimSuffix(q.total.Name, "_bucket")
	names := []string{q.total.Name, q.bad.Name, histogram}
	page, err := exposition.Read(answer, exposition.Filter{Tolerant: true, Keep: func(name string) bool { return slices.Contains(names, name) }})
	if err != nil {
		return nil, fmt.Errorf("scrape a pod: %w", err)
	}
	if kind := page.Type(histogram); q.rule.Quantile != nil && kind != "" && kind != model.MetricTypeHistogram {
		return nil, fmt.Errorf("%s has the type %s, and a quantile needs a histogram", histogram, kind)
	}
	for _, name := range []string{q.total.Name, q.bad.Name} {
		if kind := page.Type(name); kind != "" && kind != model.MetricTypeCounter {
			return nil, fmt.Errorf("%s is a %s, and a ratio needs a counter or a _count", name, kind)
		}
	}
	for _, s := range page.Samples {
		if le, has := s.Metric[model.BucketLabel]; has { // also of a histogram without a TYPE line
			s.Metric[model.BucketLabel] = model.LabelValue(exposition.Bound(string(le)))
		}
		if q.selects(s) && !(s.Value >= 0 && s.Value < 1e18) { // also NaN; sums of such values stay finite, as JSON requires
			return nil, fmt.Errorf("%s has a value that is not a count", exposition.Name(s))
		}
	}
	return page, nil
}

func (q query) selects(s *model.Sample) bool { return matches(s, q.total) || matches(s, q.bad) }

func named(s *model.Sample, selector series.Selector) bool {
	return exposition.Name(s) == selector.Name
}

func matches(s *model.Sample, selector series.Selector) bool {
	return named(s, selector) && !slices.ContainsFunc(selector.Matchers, func(m series.Matcher) bool {
		return !m.Matches(string(s.Metric[model.LabelName(m.Label)]))
	})
}

// boundOf returns a bucket's upper bound, or NaN.
func boundOf(le string) float64 {
	bound, err := strconv.ParseFloat(le, 64)
	if err != nil {
		return math.NaN()
	}
	return bound
}

// check finds in the samples of all pods the mistakes that would let every release pass. badDeclared means that a pod
// announces the metric bad, as libraries do for a labelled counter before its first event.
func (q query) check(samples model.Vector, badDeclared bool) error {
	for _, selector := range []series.Selector{q.total, q.bad} {
		if label := missingLabel(samples, selector); label != "" {
			return fmt.Errorf("%s has no label %s", selector.Name, label)
		}
	}
	if q.rule.Ratio != nil {
		counts := slices.ContainsFunc(samples, func(s *model.Sample) bool { return s.Value > 0 && matches(s, q.total) })
		if counts && !badDeclared && !slices.ContainsFunc(samples, func(s *model.Sample) bool { return named(s, q.bad) }) {
			return fmt.Errorf("the pods count events and expose no %s; correct the name, or let the app start it at 0", q.bad.Name)
		}
		return checkSpelling(samples, q.bad)
	}
	bounds, judges := map[float64]bool{}, false
	for _, s := range samples {
		if !matches(s, q.total) {
			continue
		}
		bound := boundOf(string(s.Metric[model.BucketLabel]))
		if bounds[bound] = true; math.IsNaN(bound) || len(bounds) > maxBuckets {
			return fmt.Errorf("%s has invalid bounds, or more than %d", q.total.Name, maxBuckets)
		}
		judges = judges || (bound > q.rule.Max && !math.IsInf(bound, 1))
	}
	if len(bounds) > 0 && !judges { // no estimate exceeds the highest finite bound
		return fmt.Errorf("%s has no bound above the limit of %g, so no release could breach it", q.total.Name, q.rule.Max)
	}
	return nil
}

// missingLabel names a label that a selector asks about and no series of an exposed metric has. Comparisons with ""
// are exempt, because they are how one asks for a label that only failures carry.
func missingLabel(samples model.Vector, selector series.Selector) string {
	if !slices.ContainsFunc(samples, func(s *model.Sample) bool { return named(s, selector) }) {
		return ""
	}
	for _, m := range selector.Matchers {
		if m.Value != "" && !slices.ContainsFunc(samples, func(s *model.Sample) bool {
			_, has := s.Metric[model.LabelName(m.Label)]
			return has && named(s, selector)
		}) {
			return m.Label
		}
	}
	return ""
}
