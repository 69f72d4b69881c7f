package render

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/internal/manifest"
	"github.com/atollhq/atoll/fleet/secrets"
)

// A push checks every variant with up to valueSetsChecked sets of values, and changes few of either. So a worker
// remembers the checks that have passed without a finding or a warning.

// maxPassedChecks take about 10 MiB.
const maxPassedChecks = 50_000

type checksum = [sha256.Size]byte

// passedCheck identifies all inputs of one call of checkFilledAll.
type passedCheck struct{ variant, values checksum }

// checkOnce calls checkFilledAll, unless the same check has passed before.
func (w *work) checkOnce(s *place, a *onSite) {
	key, cacheable := w.checkKey(a)
	if !cacheable {
		w.checkFilledAll(s, a)
		return
	}
	passed := w.renderer.progress.passed
	_, known := passed.Get(key)
	if known {
		return
	}
	before := len(w.findings) + w.warned
	w.checkFilledAll(s, a)
	if len(w.findings)+w.warned == before {
		passed.Add(key, nil)
	}
}

func (w *work) checkKey(a *onSite) (key passedCheck, cacheable bool) {
	if w.renderer.progress == nil {
		return key, false
	}
	sum, known := w.variantSums[a.v]
	if !known {
		sum = w.sumVariant(a.v)
		w.variantSums[a.v] = sum
	}
	values, err := json.Marshal(a.values)
	return passedCheck{sum, sha256.Sum256(values)}, err == nil && sum != checksum{}
}

// sumVariant covers what checkFilled reads besides a site's values. The result is zero if a check could depend on more:
// on a secret, or for a custom kind on other apps and on the sites.
func (w *work) sumVariant(v *variant) checksum {
	samples := map[string]string{}
	for name, d := range w.declared(v.app) {
		samples[name] = fmt.Sprintf("%s %#v", d.Type, sampleValue(d))
	}
	text := fmt.Appendf(nil, "%q %q", samples, w.oldest.Version) // fmt sorts maps
	if w.newest != nil {
		text = append(text, w.newest.Version...)
	}
	for _, o := range v.all() {
		if wire.Untouched(o.data) || !manifest.HasHoles(o.data) {
			continue
		}
		apiVersion := textAt(o.data, "apiVersion")
		builtin := w.oldest.Lookup(apiVersion, o.kind())
		if builtin == nil || builtin != w.kinds.Lookup(apiVersion, o.kind()) || o.unchecked || secrets.IsEncrypted(o.data) {
			return checksum{}
		}
		object, err := json.Marshal(o.named().data)
		if err != nil {
			return checksum{}
		}
		text = fmt.Append(append(text, object...), o.previewed)
	}
	return sha256.Sum256(text)
}
