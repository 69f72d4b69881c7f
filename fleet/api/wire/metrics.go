package wire

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// MaxMetricRules is how many metric rules an app may have. Their figures share the app's status text.
const MaxMetricRules = 4

// MetricRule judges a release by what the app's pods count, or the ingress. Exactly one of Ratio and Quantile is set.
type MetricRule struct {
	Namespace string `json:"namespace"`
	// Ingress names an Ingress, HTTPRoute or GRPCRoute. Pods and Port are then empty, and Path is one of its paths, or empty for all.
	Ingress string `json:"ingress,omitempty"`
	Pods    string `json:"pods"` // a label selector
	Port    string `json:"port"` // the number or name of a container port
	Path    string `json:"path"`

	Ratio    *MetricRatio    `json:"ratio,omitempty"`
	Quantile *MetricQuantile `json:"quantile,omitempty"`
	// Max is the highest value that passes: a fraction for a ratio, and in the histogram's unit for a quantile.
	Max float64 `json:"max"`

	// Period begins with the first event, and is extended until it holds MinEvents; nanoseconds.
	Period    time.Duration `json:"period"`
	MinEvents int64         `json:"minEvents"`
	OnBreach  OnBreach      `json:"onBreach"`
}

// MetricRatio divides the increase of one counter by that of another. Both are PromQL series selectors.
type MetricRatio struct {
	Bad   string `json:"bad"`
	Total string `json:"total"`
}

// MetricQuantile estimates a quantile from a classic histogram, whose selector has no _bucket suffix.
type MetricQuantile struct {
	Histogram string  `json:"histogram"`
	Q         float64 `json:"q"`
}

// OnBreach is what follows when a release breaches a metric rule.
type OnBreach string

// The values of OnBreach.
const (
	BreachHalt     OnBreach = "halt"     // the site counts as failed in the rollout
	BreachRollback OnBreach = "rollback" // the site also returns to an earlier release
	BreachObserve  OnBreach = "observe"  // the figures are only reported
)

// Enforced reports whether a rollout waits for the rule. r may be nil.
func (r *MetricRule) Enforced() bool { return r != nil && r.OnBreach != BreachObserve }

func (r *MetricRule) check() error {
	if r != nil && ((r.Ratio == nil) == (r.Quantile == nil) || r.Period <= 0 || r.MinEvents < 1) {
		return errors.New("a metric rule needs one of ratio and quantile, a period and a minimum of events")
	}
	return nil
}

// MetricsVerdict sums up an app's metric rules at a site. The zero value is an app without any, or one that is unhealthy
// for another reason. The values are the words that begin AppStatus.Text.
type MetricsVerdict string

// The verdicts, the worst last.
const (
	MetricsObserved   MetricsVerdict = "metrics observed" // no rule is enforced
	MetricsPassed     MetricsVerdict = "metrics passed"
	MetricsPending    MetricsVerdict = "metrics pending" // too few events so far
	MetricsUnreadable MetricsVerdict = "metrics unreadable"
	MetricsBreached   MetricsVerdict = "metrics breached"
)

var metricsVerdicts = []MetricsVerdict{MetricsObserved, MetricsPassed, MetricsPending, MetricsUnreadable, MetricsBreached}

// Compare orders verdicts, the worst last.
func (v MetricsVerdict) Compare(o MetricsVerdict) int {
	return slices.Index(metricsVerdicts, v) - slices.Index(metricsVerdicts, o)
}

// WithMetrics returns the status with a verdict and its figures before its text.
func (a AppStatus) WithMetrics(v MetricsVerdict, figures string) AppStatus {
	a.Text = strings.TrimSuffix(string(v)+": "+figures+"; "+a.Text, "; ")
	a.Facts.Metrics = v
	return a
}

// Metrics returns the verdict that WithMetrics has added.
func (a AppStatus) Metrics() MetricsVerdict { return a.Facts.Metrics }

// Known reports whether v is one of the verdicts.
func (v MetricsVerdict) Known() bool { return slices.Contains(metricsVerdicts, v) }
