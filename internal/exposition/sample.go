package exposition

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/textparse"
)

// Name returns the name of a sample's metric.
func Name(s *model.Sample) string { return string(s.Metric[model.MetricNameLabel]) }

// Bound spells a bucket's bound or a quantile as a Page has it. Libraries write 1 or 1.0, and a sum over pods or sites
// needs one spelling.
func Bound(text string) string {
	if n, err := strconv.ParseFloat(text, 64); err == nil {
		return strconv.FormatFloat(n, 'g', -1, 64)
	}
	return text
}

// parseSample returns nil for a line that is in neither format.
func parseSample(line []byte) *model.Sample {
	line = append(bytes.TrimSpace(line), '\n')
	if sample := firstSample(textparse.NewPromParser(line, labels.NewSymbolTable(), false)); sample != nil {
		return sample
	}
	return firstSample(textparse.NewOpenMetricsParser(line, labels.NewSymbolTable()))
}

func firstSample(parser textparse.Parser) *model.Sample {
	// The lexers index their input unchecked, and a pod's page must not end the node's process.
	defer func() { _ = recover() }()
	if entry, err := parser.Next(); err != nil || entry != textparse.EntrySeries {
		return nil
	}
	var set labels.Labels
	parser.Labels(&set)
	metric := model.Metric{}
	set.Range(func(l labels.Label) {
		if l.Name == model.MetricNameLabel {
			l.Value = legacyName(l.Value, ":")
		}
		metric[model.LabelName(legacyName(l.Name, ""))] = model.LabelValue(l.Value)
	})
	if len(metric) < set.Len() { // a label stands twice
		return nil
	}
	_, _, value := parser.Series()
	return &model.Sample{Metric: metric, Value: model.SampleValue(value)}
}

// legacyName writes a quoted name such as http.requests with underscores, as client libraries do for older scrapers.
// Selectors and the hub's relay take no other names. extra holds further characters that may stay.
func legacyName(name, extra string) string {
	if name == "" || ('0' <= name[0] && name[0] <= '9') {
		name = "_" + name
	}
	return strings.Map(func(r rune) rune {
		if ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || strings.ContainsRune(extra, r) {
			return r
		}
		return '_'
	}, name)
}
