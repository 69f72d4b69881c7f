package rulecheck

import (
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	// shortestWindow leaves a site time to ask the hub, which takes up to a minute, and allows for clock skew.
	shortestWindow = 5 * time.Minute
	// lastDayOver is how long after 00:00 UTC of its last day a rule has ended everywhere: that day, a period that
	// passes midnight, and the westernmost time zone.
	lastDayOver = (24 + 24 + 12) * time.Hour
)

// Window lists the ways in which a valid rule is unlikely to do what its author meant.
func Window(w *api.Window, sites []Site, now time.Time) (warnings []string) {
	warn := func(format string, args ...any) {
		warnings = append(warnings, fmt.Sprintf("%s %s ", w.Spec.Kind, w.Name)+fmt.Sprintf(format, args...))
	}
	selector := SelectorOf(w)
	var noZone int
	for _, site := range sites {
		if site.TimeZone == "" && selector.Matches(site.Labels) {
			noZone++
		}
	}
	if text := Selector(selector, sites); text != "" && w.Spec.Selector != nil {
		warn("%s", text)
	}
	if noZone > 0 && (w.Spec.From != "" || w.Spec.FirstDay != "" || w.Spec.LastDay != "" || len(w.Spec.Days) > 0) {
		warn("applies in UTC at %s without a time zone; set timeZone", prose.Count(noZone, "site"))
	}
	if last, err := time.Parse(time.DateOnly, w.Spec.LastDay); err == nil && now.Sub(last) > lastDayOver {
		warn("ended on %s; correct its dates or remove it", w.Spec.LastDay)
	}
	if !hasDay(&w.Spec) {
		warn("never applies: none of its days lies between %s and %s", w.Spec.FirstDay, w.Spec.LastDay)
	}
	if s := &w.Spec; s.Kind == api.KindFreeze && s.FirstDay != "" && s.LastDay > s.FirstDay && s.From != s.To && len(s.Days) == 0 {
		warn("applies from %s to %s on each day, not continuously from %s to %s; remove from and to for whole days, "+
			"or list its days to end this warning", s.From, s.To, s.FirstDay, s.LastDay)
	}
	from, errFrom := time.Parse("15:04", w.Spec.From)
	to, errTo := time.Parse("15:04", w.Spec.To)
	if length := (to.Sub(from) + 24*time.Hour) % (24 * time.Hour); errFrom == nil && errTo == nil &&
		w.Spec.Kind == api.KindWindow && length > 0 && length < shortestWindow {
		warn("is shorter than five minutes, so sites may miss it")
	}
	return warnings
}

// SelectorOf returns the selector of a rule. An invalid one matches nothing.
func SelectorOf(w *api.Window) labels.Selector {
	if w.Spec.Selector == nil {
		return labels.Everything()
	}
	selector, err := metav1.LabelSelectorAsSelector(w.Spec.Selector)
	if err != nil {
		return labels.Nothing()
	}
	return selector
}

// hasDay reports whether one of a rule's weekdays lies within its dates.
func hasDay(s *api.WindowSpec) bool {
	first, errFirst := time.Parse(time.DateOnly, s.FirstDay)
	last, errLast := time.Parse(time.DateOnly, s.LastDay)
	if errFirst != nil || errLast != nil || len(s.Days) == 0 {
		return true
	}
	for i := range 7 {
		if day := first.AddDate(0, 0, i); !day.After(last) && slices.Contains(s.Days, day.Format("Mon")) {
			return true
		}
	}
	return false
}
