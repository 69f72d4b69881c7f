package exposition

import (
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
)

var (
	// suffixes are what the names of samples may add to the name of their family.
	suffixes = []string{"_total", "_bucket", "_count", "_sum", "_gcount", "_gsum", "_info"}

	suffixesByType = map[model.MetricType][]string{
		model.MetricTypeCounter:        {"_total"},
		model.MetricTypeGauge:          nil,
		model.MetricTypeHistogram:      {"_bucket", "_count", "_sum"},
		model.MetricTypeSummary:        {"_count", "_sum"},
		model.MetricTypeGaugeHistogram: {"_bucket", "_gcount", "_gsum"},
		model.MetricTypeInfo:           {"_info"},
		model.MetricTypeStateset:       nil,
	}
)

// knownType returns "" for untyped, unknown and any other word.
func knownType(word string) model.MetricType {
	for kind := range suffixesByType {
		if strings.EqualFold(word, string(kind)) {
			return kind
		}
	}
	return ""
}

// Page is what a Filter has kept of one scrape.
type Page struct {
	Samples model.Vector // each series once

	types       map[string]model.MetricType // of the families with a HELP or TYPE line
	seen        map[model.Fingerprint]bool
	openMetrics bool
}

func newPage(openMetrics bool) *Page {
	return &Page{types: map[string]model.MetricType{}, seen: map[model.Fingerprint]bool{}, openMetrics: openMetrics}
}

// Type returns the type of a family, or "" if the page gives none.
func (p *Page) Type(family string) model.MetricType { return p.types[family] }

// Declares reports whether a HELP or TYPE line announces samples of that name, of which there may be none yet.
func (p *Page) Declares(name string) bool {
	kind, declared := p.types[p.familyOf(name)]
	if kind == model.MetricTypeCounter && p.openMetrics {
		return strings.HasSuffix(name, "_total")
	}
	return declared
}

func (p *Page) familyOf(name string) string {
	if _, declared := p.types[name]; declared {
		return name
	}
	for _, suffix := range suffixes {
		family, cut := strings.CutSuffix(name, suffix)
		// In the text format, the samples of a counter have exactly the name in its TYPE line.
		if cut && slices.Contains(suffixesByType[p.types[family]], suffix) && (p.openMetrics || suffix != "_total") {
			return family
		}
	}
	return name
}

// add keeps the first of two equal series, as Prometheus does. An empty label equals a missing one.
func (p *Page) add(s *model.Sample) {
	var bound model.LabelName
	switch p.types[p.familyOf(Name(s))] {
	case model.MetricTypeHistogram:
		bound = model.BucketLabel
	case model.MetricTypeSummary:
		bound = model.QuantileLabel
	}
	if value, has := s.Metric[bound]; has {
		s.Metric[bound] = model.LabelValue(Bound(string(value)))
	}
	identity := s.Metric.Clone()
	maps.DeleteFunc(identity, func(_ model.LabelName, value model.LabelValue) bool { return value == "" })
	if key := identity.Fingerprint(); !p.seen[key] {
		p.seen[key], p.Samples = true, append(p.Samples, s)
	}
}

// completeHistograms adds the bucket +Inf where an exporter has left it out, since no quantile can do without it.
func (p *Page) completeHistograms(keep func(family string) bool) {
	for _, s := range p.Samples {
		family, cut := strings.CutSuffix(Name(s), "_count")
		if cut && p.types[family] == model.MetricTypeHistogram && keep(family) {
			bucket := s.Metric.Clone()
			bucket[model.MetricNameLabel], bucket[model.BucketLabel] = model.LabelValue(family+"_bucket"), "+Inf"
			p.add(&model.Sample{Metric: bucket, Value: s.Value})
		}
	}
}
