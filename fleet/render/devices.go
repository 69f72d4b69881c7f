package render

import (
	"strings"

	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// explainDeviceAddress replaces the schema's regular expression for an address with words.
func explainDeviceAddress(o *object, problems []schema.Problem) []schema.Problem {
	for i, p := range problems {
		value, mismatch := p.PatternMismatch()
		if mismatch && o.is(settings.Group, device.Kind) && strings.HasSuffix(p.Key(), ".address") {
			problems[i].Text, problems[i].Try = value+", must be HOST or HOST:PORT", device.AddressRemedy
		}
	}
	return problems
}
