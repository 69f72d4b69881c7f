package render

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/secrets"
)

// A push checks each object with every class of values, and changes few of either. So a worker remembers the checks
// that have passed without a finding or a warning.

// maxPassedChecks take about 10 MiB.
const maxPassedChecks = 50_000

type checksum = [sha256.Size]byte

// passedCheck identifies all inputs of one check.
type passedCheck struct{ subject, values checksum }

// checkOnce calls checkFilled, unless the same check has passed before.
func (w *work) checkOnce(o *objectCheck, class string, values manifest.Values, s *place) {
	if o.sum == nil {
		o.sum = new(w.sumObject(o.object))
	}
	if *o.sum == (checksum{}) {
		w.checkFilled(o.object, values, o.guessed, s)
		return
	}
	key, passed := passedCheck{*o.sum, sha256.Sum256([]byte(class))}, w.renderer.progress.passed
	if _, known := passed.Get(key); known {
		return
	}
	before := len(w.findings) + w.warned
	w.checkFilled(o.object, values, o.guessed, s)
	if len(w.findings)+w.warned == before {
		passed.Add(key, nil)
	}
}

// sumObject covers what checkFilled reads besides a site's values. The result is zero outside a worker, and if a check
// could depend on more: on a secret, or for a custom kind on other apps and on the sites.
func (w *work) sumObject(o *object) checksum {
	apiVersion := textAt(o.data, "apiVersion")
	builtin := w.oldest.Lookup(apiVersion, o.kind())
	if w.renderer.progress == nil || builtin == nil || builtin != w.kinds.Lookup(apiVersion, o.kind()) || o.unchecked || secrets.IsEncrypted(o.data) {
		return checksum{}
	}
	text, err := json.Marshal(o.named().data)
	if err != nil {
		return checksum{}
	}
	if w.newest != nil {
		text = append(text, w.newest.Version...)
	}
	return sha256.Sum256(fmt.Append(text, w.oldest.Version, o.previewed))
}
