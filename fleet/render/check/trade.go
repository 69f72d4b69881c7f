package check

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

var credentialHeader = regexp.MustCompile(`(?i)(^|-)(authorization|api-?key|token|secret|password)$`)

// checkTradeChecks finds valid checks that expose a credential, or that would fail at a site that can trade.
func (c *Commit) checkTradeChecks(o *Object, filled wire.Manifest, g Guesses) {
	var trade settings.Trade
	if !o.is(settings.Group, settings.Kind) || dryrun.At(o.Data, []string{"spec", "trade"}) == nil ||
		!manifest.Convert(dryrun.At(filled, []string{"spec", "trade"}), &trade) {
		return
	}
	for i, check := range trade.Checks {
		at := func(field ...string) []string {
			return append([]string{"spec", "trade", "checks", strconv.Itoa(i)}, field...)
		}
		if check.Port == 80 && check.Scheme == "" && !g.In(schema.Problem{Path: at("port")}) {
			c.warnOf(o.Locate(at("port"), "the check uses https, the default, on port 80", "add scheme: http"))
		}
		for _, name := range slices.Sorted(maps.Keys(check.Headers)) {
			if credentialHeader.MatchString(name) && o.annotation(manifest.ClearTextAnnotation) != "allowed" {
				o.RefuseIfNew(o.Locate(at("headers", name), fmt.Sprintf("the header %s looks like a secret in clear text", name),
					"move the header to an encrypted Secret in kube-system, and name that Secret in headersFrom"), at("headers", name))
			}
		}
	}
}
