package render

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// needsTradeLevel reports whether a site below level wire.CapabilityTrade would refuse an object.
func needsTradeLevel(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "trade"}) != nil
}

func setsUPS(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "ups"}) != nil
}

var credentialHeader = regexp.MustCompile(`(?i)(^|-)(authorization|api-?key|token|secret|password)$`)

// warnOfTradeChecks finds valid checks that expose a credential, or that would fail at a site that can trade.
func (w *work) warnOfTradeChecks(o *object, filled map[string]any, g guesses) {
	var trade settings.Trade
	if !needsTradeLevel(o) || !convert(dryrun.At(filled, []string{"spec", "trade"}), &trade) {
		return
	}
	for i, c := range trade.Checks {
		at := func(field ...string) []string {
			return append([]string{"spec", "trade", "checks", strconv.Itoa(i)}, field...)
		}
		if c.Port == 80 && c.Scheme == "" && !g.in(schema.Problem{Path: at("port")}) {
			w.warnOf(o.finding(at("port"), "the check uses https, the default, on port 80", "add scheme: http"))
		}
		for _, name := range slices.Sorted(maps.Keys(c.Headers)) {
			if credentialHeader.MatchString(name) && o.annotation(ClearTextAnnotation) != "allowed" {
				w.warnOf(o.finding(at("headers", name), fmt.Sprintf("the header %s looks like a secret in clear text", name),
					"move the header to an encrypted Secret in kube-system, and name that Secret in headersFrom"))
			}
		}
	}
}
