package repo

import (
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/series"
	"github.com/atollhq/atoll/internal/contract/traffic"
)

const (
	defaultMetricPeriod = 5 * time.Minute
	defaultMinEvents    = 100
)

// readMetrics reads the metric rule that follows a.Health.
func readMetrics(a *App, name string, v value) *wire.MetricRule {
	f := v.fields("namespace", "ingress", "pods", "port", "path", "ratio", "quantile", "period", "minEvents", "onBreach")
	m := &wire.MetricRule{
		Namespace: a.Namespace, Path: "/metrics", Period: defaultMetricPeriod, MinEvents: defaultMinEvents, OnBreach: wire.BreachHalt,
	}
	readScrapeTarget(m, v, f)
	if x, ok := f["ratio"]; ok {
		readRatio(m, x)
	}
	if x, ok := f["quantile"]; ok {
		readQuantile(m, x)
	}
	if (m.Ratio == nil) == (m.Quantile == nil) {
		v.finding("needs exactly one of ratio and quantile", "write one rule for each")
	}
	if x := f["period"]; !x.blank() {
		m.Period = x.duration(10*time.Second, 24*time.Hour)
	}
	if x := f["minEvents"]; !x.null() {
		m.MinEvents = x.integer(1, 1e9)
	}
	if x := f["onBreach"]; !x.null() {
		m.OnBreach = wire.OnBreach(x.text())
		switch {
		case !slices.Contains([]wire.OnBreach{wire.BreachHalt, wire.BreachRollback, wire.BreachObserve}, m.OnBreach):
			x.finding(fmt.Sprintf("%q is not known", m.OnBreach), "use halt, rollback or observe")
		case m.OnBreach == wire.BreachRollback && a.Strategy.Hold:
			x.finding("contradicts `rollback: hold` in the app's strategy", "use halt, or set `rollback: auto`")
		}
	}
	earlier := slices.DeleteFunc(slices.Clone(a.Health), func(r wire.HealthRule) bool { return r.Metrics == nil })
	if len(earlier) == wire.MaxMetricRules {
		v.finding(fmt.Sprintf("is one too many: an app may have %d metric rules", wire.MaxMetricRules), "remove one")
	}
	if slices.ContainsFunc(earlier, func(r wire.HealthRule) bool { return r.Name == name }) {
		v.finding("has the name of an earlier metric rule", "rename one: sites keep the figures by name")
	}
	return m
}

func readScrapeTarget(m *wire.MetricRule, v value, f map[string]value) {
	if x := f["namespace"]; !x.null() {
		m.Namespace = x.name()
	}
	if m.Namespace == "" {
		m.Namespace = "default"
	}
	if !f["ingress"].null() {
		readIngressTarget(m, f)
		return
	}
	const trySelector = "write the pods' labels as kubectl takes them: `pods: app=till`"
	if x := f["pods"]; x.blank() {
		v.finding("does not select pods", trySelector+"; or name an Ingress: `ingress: till`")
	} else if selector, err := labels.Parse(x.node.Value); err != nil {
		x.finding("is not a label selector: "+err.Error(), trySelector)
	} else if m.Pods = selector.String(); m.Pods == "" {
		x.finding("is not a label selector", trySelector)
	}
	if x := f["port"]; x.null() {
		v.finding("has no port", "add the number or name of the container port that serves the metrics")
	} else if _, err := x.wholeNumber(); err == nil {
		m.Port = strconv.FormatInt(x.integer(1, 65535), 10)
	} else if m.Port = x.node.Value; len(validation.IsValidPortName(m.Port)) > 0 {
		x.finding("is neither the number nor the name of a port", "write it as 8080 or metrics")
	}
	if x := f["path"]; !x.null() {
		m.Path = x.text()
		if _, err := url.ParseRequestURI(m.Path); err != nil || !strings.HasPrefix(m.Path, "/") {
			x.finding("must be a path that begins with /", "write it as /metrics")
		}
	}
}

func readRatio(m *wire.MetricRule, v value) {
	f := v.fields("bad", "total", "max")
	m.Ratio = &wire.MetricRatio{
		Bad: readRuleSeries(m, v, f, "bad", traffic.FailuresSelector), Total: readRuleSeries(m, v, f, "total", traffic.RequestsMetric),
	}
	if !f["bad"].blank() && m.Ratio.Bad == m.Ratio.Total {
		f["bad"].finding("is the same as total", `select the failures, as in sales_total{result="failed"}`)
	}
	var ok bool
	if f["max"].null() {
		v.finding("has no max", "add the highest share of bad events that passes: `max: 5%%`")
	} else if m.Max, ok = fraction(f["max"].node.Value); !ok {
		f["max"].finding("must be at least 0 and below 100%", "write it as 5%% or 0.05")
	}
}

func readQuantile(m *wire.MetricRule, v value) {
	f := v.fields("histogram", "q", "max")
	m.Quantile = &wire.MetricQuantile{Histogram: readRuleSeries(m, v, f, "histogram", traffic.DurationMetric)}
	if s, err := series.Parse(m.Quantile.Histogram); err == nil && strings.HasSuffix(s.Name, "_bucket") {
		f["histogram"].finding("names the buckets", "leave out _bucket")
	}
	var ok bool
	if f["q"].null() {
		v.finding("has no q", "add the quantile: `q: 0.95`")
	} else if m.Quantile.Q, ok = fraction(f["q"].node.Value); !ok || m.Quantile.Q == 0 {
		f["q"].finding("must be between 0 and 1", "write it as 0.95 or 95%%")
	}
	if f["max"].null() {
		v.finding("has no max", "add the highest value that passes, in the histogram's unit: `max: 0.5`")
		return
	}
	// No durations: the unit is the histogram's, and 500ms would be misread for one that counts milliseconds.
	var err error
	if m.Max, err = strconv.ParseFloat(f["max"].node.Value, 64); err != nil || !(m.Max > 0) || math.IsInf(m.Max, 0) {
		f["max"].finding("must be a number above 0", "write it in the histogram's unit: 0.5 for 500ms, if that is seconds")
	} else if highest := traffic.Bounds[len(traffic.Bounds)-1].Seconds(); m.Ingress != "" && m.Max >= highest {
		f["max"].finding(fmt.Sprintf("must be below the ingress's highest bucket of %g seconds", highest), "write it in seconds: 0.5 for 500ms")
	}
}

func readSeries(parent value, f map[string]value, key string) string {
	const try = `write a series selector in single quotes, as 'sales_total{result="failed"}'; ` +
		"the site computes rates and sums"
	if f[key].blank() {
		parent.finding("has no "+key, try)
		return ""
	}
	text := strings.TrimSpace(f[key].node.Value)
	if _, err := series.Parse(text); err != nil {
		f[key].finding(err.Error(), try)
	}
	return text
}

// blank reports whether a value is missing, null or the empty string.
func (v value) blank() bool { return v.null() || (v.node.Tag == "!!str" && v.node.Value == "") }

// fraction reads 0.05 and 5%. ok is false outside [0, 1).
func fraction(text string) (n float64, ok bool) {
	if number, isPercent := strings.CutSuffix(text, "%"); isPercent {
		text = strings.TrimSpace(number) + "e-2" // a division would round a second time
	}
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil && n >= 0 && n < 1
}
