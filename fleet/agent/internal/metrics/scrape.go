package metrics

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/series"
)

// Limits of one pod's answer.
const (
	maxBodyBytes = 16 << 20
	maxKeptBytes = 1 << 20 // of the lines that mention the rule's metrics
	maxLineBytes = 64 << 10
	maxBuckets   = 200
)

// errFormat quotes nothing, because a container's output stays at the site.
var errFormat = errors.New("a pod's answer is not in Prometheus's text format")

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
	return q, nil
}

// familyOf strips the suffixes that the text format adds to the name in a TYPE line.
func familyOf(name string) string {
	for _, suffix := range []string{"_bucket", "_count", "_sum"} {
		if family, ok := strings.CutSuffix(name, suffix); ok {
			return family
		}
	}
	return name
}

// parse returns the samples of the query's metrics in a pod's answer, whatever their labels.
func (q query) parse(body io.Reader) (samples model.Vector, err error) {
	kept, err := q.filter(body)
	if err != nil {
		return nil, err
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(kept)
	if err != nil {
		return nil, errFormat
	}
	for name, family := range families {
		switch kind := strings.ToLower(family.GetType().String()); {
		case q.rule.Quantile != nil && name+"_bucket" == q.total.Name && kind != "histogram":
			return nil, fmt.Errorf("%s has the type %s, and a quantile needs a histogram", name, kind)
		case (name == q.total.Name || name == q.bad.Name) && kind != "counter" && kind != "untyped":
			return nil, fmt.Errorf("%s is a %s, and a ratio needs a counter or a _count", name, kind)
		}
		all, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{}, family)
		if err != nil {
			return nil, errFormat
		}
		samples = append(samples, slices.DeleteFunc(all, func(s *model.Sample) bool { return !named(s, q.total) && !named(s, q.bad) })...)
	}
	for _, s := range samples {
		if !(s.Value >= 0 && s.Value < 1e18) { // also NaN; sums of such values stay finite, as JSON requires
			return nil, fmt.Errorf("%s has a value that is not a count", s.Metric[model.MetricNameLabel])
		}
	}
	return samples, nil
}

// filter keeps the lines that mention the query's metrics. The parser needs many times the size of its input, and apps
// expose megabytes that no rule reads.
func (q query) filter(body io.Reader) (*bytes.Buffer, error) {
	total, bad := []byte(familyOf(q.total.Name)), []byte(familyOf(q.bad.Name))
	limited, kept := &io.LimitedReader{R: body, N: maxBodyBytes + 1}, &bytes.Buffer{}
	lines := bufio.NewScanner(limited)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		if line := lines.Bytes(); bytes.Contains(line, total) || len(bad) > 0 && bytes.Contains(line, bad) {
			kept.Write(line)
			kept.WriteByte('\n')
		}
		if kept.Len() > maxKeptBytes {
			return nil, fmt.Errorf("a pod's series of %s take more than %d MiB", total, maxKeptBytes>>20)
		}
	}
	switch err := lines.Err(); {
	case limited.N == 0:
		return nil, fmt.Errorf("a pod's answer is larger than %d MiB", maxBodyBytes>>20)
	case errors.Is(err, bufio.ErrTooLong):
		return nil, errFormat
	case err != nil:
		return nil, errors.New("a pod's answer breaks off")
	}
	return kept, nil
}

func named(s *model.Sample, selector series.Selector) bool {
	return string(s.Metric[model.MetricNameLabel]) == selector.Name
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

// check finds in the samples of all pods the mistakes that would let every release pass.
func (q query) check(samples model.Vector) error {
	for _, selector := range []series.Selector{q.total, q.bad} {
		if label := missingLabel(samples, selector); label != "" {
			return fmt.Errorf("%s has no label %s", selector.Name, label)
		}
	}
	if q.rule.Ratio != nil {
		counts := slices.ContainsFunc(samples, func(s *model.Sample) bool { return s.Value > 0 && matches(s, q.total) })
		if counts && !slices.ContainsFunc(samples, func(s *model.Sample) bool { return named(s, q.bad) }) {
			return fmt.Errorf("the pods count events and expose no %s; correct the name, or let the app start it at 0", q.bad.Name)
		}
		return nil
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
		judges = judges || bound > q.rule.Max && !math.IsInf(bound, 1)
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
