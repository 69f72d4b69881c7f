package metrics

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	// warnOfAbsenceAfter is longer than a night, in which new pods may not have created their series yet.
	warnOfAbsenceAfter = 24 * time.Hour
	// rollBackWithin ends the trial of a rule whose events are rare. Data and other apps have moved on by then.
	rollBackWithin = 7 * 24 * time.Hour
)

// Status is what an app's metric rules say about the release that runs.
type Status struct {
	Verdict  wire.MetricsVerdict
	Figures  string // of all rules, the worst first
	Warnings []string
	// Failed means that the release breaches an enforced rule which it has never passed. RollBack comes with it if the
	// rule asks for that.
	Failed, RollBack bool
	// Settled means that the rules will never roll this release back.
	Settled bool
}

// Status judges the rules as of their last scrape.
func (m *Meter) Status(now time.Time) Status {
	age := now.Sub(m.record.Since)
	st := Status{Settled: m.proven() || age > rollBackWithin}
	rules := slices.Clone(m.rules)
	slices.SortStableFunc(rules, func(a, b *rule) int { return b.verdict().Compare(a.verdict()) })
	var figures []string
	for _, r := range rules {
		figures = append(figures, r.figures())
		if !r.query.rule.Enforced() {
			continue
		}
		switch v := r.verdict(); {
		case v == wire.MetricsBreached && !r.Passed:
			st.Failed, st.RollBack = true, st.RollBack || (r.query.rule.OnBreach == wire.BreachRollback && !st.Settled)
		case v == wire.MetricsBreached:
			st.Warnings = append(st.Warnings, "rule "+r.Name+" is breached; the release had passed it, so nothing rolls back")
		case r.unreadable():
			st.Warnings = append(st.Warnings, fmt.Sprintf("rule %s cannot be evaluated: %v", r.Name, r.problem))
		case v == wire.MetricsPending && r.absent != "" && age > warnOfAbsenceAfter:
			st.Warnings = append(st.Warnings, "rule "+r.Name+" has had nothing to count for over a day: "+r.absent)
		}
	}
	if len(rules) > 0 {
		st.Verdict, st.Figures = rules[0].verdict(), strings.Join(figures, "; ")
	}
	return st
}

func (r *rule) unreadable() bool {
	return r.problem != nil && r.scrapedAt.Sub(r.problemAt) >= r.timeout
}

func (r *rule) verdict() wire.MetricsVerdict {
	switch {
	case !r.query.rule.Enforced():
		return wire.MetricsObserved
	case r.Shown != nil && r.Shown.Breached:
		return wire.MetricsBreached
	case r.Passed:
		return wire.MetricsPassed
	case r.unreadable():
		return wire.MetricsUnreadable
	}
	return wire.MetricsPending
}

// figures describes the rule. Each new text is a report, so the text holds no time, and no count beyond MinEvents.
func (r *rule) figures() string {
	spec, text := r.query.rule, r.Name
	if !spec.Enforced() {
		text += " (observed)"
	}
	switch {
	case !spec.Enforced() && r.unreadable(), r.Shown == nil && !r.Passed && r.problem != nil:
		return fmt.Sprintf("%s: %v", text, r.problem)
	case r.Shown != nil && r.Shown.Breached:
		text += fmt.Sprintf(": %s, above the limit of %s", r.describe(r.Shown), r.format(spec.Max))
	case r.Shown != nil:
		text += fmt.Sprintf(": %s, within the limit of %s", r.describe(r.Shown), r.format(spec.Max))
		if r.Shown.Unmatched {
			text += ", and no series matches bad"
		}
	case r.Passed:
		text += ": passed when this release last ran here"
	case r.Open.events() >= float64(spec.MinEvents):
		text += ": has enough events, and counts until its period ends"
	default:
		text += fmt.Sprintf(": waits for events, %d of %d so far", int64(r.Open.events()), spec.MinEvents)
		if r.absent != "" {
			text += ", and " + r.absent
		}
	}
	if r.Before != nil {
		text += " (before: " + r.describe(r.Before) + ")"
	}
	return text
}

func (r *rule) describe(p *result) string {
	events := prose.Count(int(p.Events), "event")
	if q := r.query.rule.Quantile; q != nil {
		return fmt.Sprintf("p%s is %s in %s", rounded(100*q.Q, 6), r.format(p.Value), events)
	}
	return r.format(p.Value) + " of " + events
}

func (r *rule) format(value float64) string {
	switch {
	case r.query.rule.Ratio != nil:
		return rounded(100*value, 3) + " %"
	case strings.HasSuffix(r.query.total.Name, "_seconds_bucket"):
		return rounded(value, 3) + " s"
	}
	return rounded(value, 4)
}

// rounded writes a number with some significant digits and no exponent.
func rounded(value float64, digits int) string {
	value, _ = strconv.ParseFloat(strconv.FormatFloat(value, 'g', digits, 64), 64) // it reads what it has written
	return strconv.FormatFloat(value, 'f', -1, 64)
}
