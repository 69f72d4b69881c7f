package trade

import (
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/pkg/status"
)

// breachReasons never stop the trade: a rule does not say how much of it depends on what the rule measures.
func (f Facts) breachReasons() (out []reason) {
	for _, app := range slices.Sorted(maps.Keys(f.Breaches)) {
		out = append(out, reason{TradeReason: status.TradeReason{
			Cause: status.MetricBreached, Names: []string{app},
			Text:   "app " + app + " breaches its metric rule " + strings.Join(f.Breaches[app], ", and "),
			Remedy: f.breachRemedy(app),
		}})
	}
	return out
}
