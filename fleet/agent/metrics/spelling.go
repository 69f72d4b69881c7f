package metrics

import (
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/common/model"

	"github.com/atollhq/atoll/fleet/internal/series"
)

// checkSpelling tells a misspelt value in a selector that matches nothing from a failure that has not happened yet: the
// pods expose nearly that value. The error quotes the exposed value, which reveals no more than the rule itself.
func checkSpelling(samples model.Vector, bad series.Selector) error {
	if slices.ContainsFunc(samples, func(s *model.Sample) bool { return matches(s, bad) }) {
		return nil
	}
	for _, m := range bad.Matchers {
		var exposed []string
		for _, s := range samples {
			if named(s, bad) {
				exposed = append(exposed, string(s.Metric[model.LabelName(m.Label)]))
			}
		}
		if slices.ContainsFunc(exposed, m.Matches) {
			continue
		}
		for word := range strings.SplitSeq(m.Value, "|") {
			if i := slices.IndexFunc(exposed, func(value string) bool { return misspelt(word, value) }); i >= 0 && m.Matches(word) {
				return fmt.Errorf("bad selects %s=%q, and the pods write %q; correct the value, or let the app start that series at 0",
					m.Label, word, exposed[i])
			}
		}
	}
	return nil
}

// misspelt reports whether two values differ only in case, in separators, or by one slip of the hand inside a word.
// Digits and the ends of words tell real values apart: 200 and 500, paid and unpaid, http and https, lane_a and lane_b.
func misspelt(a, b string) bool {
	const shortestWord = 5
	fold := strings.NewReplacer("-", "_", " ", "_")
	a, b = fold.Replace(strings.ToLower(strings.TrimSpace(a))), fold.Replace(strings.ToLower(strings.TrimSpace(b)))
	if len(a) < len(b) {
		a, b = b, a
	}
	if a == b || len(a) < shortestWord {
		return a == b
	}
	i := 0
	for i < len(b) && a[i] == b[i] {
		i++
	}
	if i == 0 || i+1 >= len(a) || i == len(b) || strings.Trim(a[i-1:i+2], "abcdefghijklmnopqrstuvwxyz") != "" {
		return false
	}
	missing, wrong, swapped := a[i+1:] == b[i:], a[i+1:] == b[i+1:], a[i+1:i+2]+a[i:i+1]+a[i+2:] == b[i:]
	return missing || wrong || swapped
}
