package render

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/substitute"
)

// The renderer sees only the ciphertext of a secret variable, and checks objects with a sample in its place.

// secretSample is what a chart is tried with, in place of a site's secret.
const secretSample = "sample"

// checkSecretVariables refuses every use of a secret variable that a site would not fill in.
func (w *work) checkSecretVariables(v *variant) {
	secret := v.app.SecretVariables()
	if len(secret) == 0 {
		return
	}
	for _, name := range v.computedSecrets() {
		w.add(repo.Finding{
			File: v.app.File, Key: "values", Text: fmt.Sprintf("the chart computes with ${%s}, as b64enc does, and a chart never sees a secret variable", name),
			Try: "take it out of the values, and put it under stringData of the chart's Secret with `patches`, or of a Secret that the chart takes by name",
		})
	}
	for _, o := range v.all() {
		for _, r := range substitute.MisplacedSecrets(o.data, secret) {
			w.add(o.finding(r.Path, fmt.Sprintf("${%s} is a secret, and may stand only under stringData of a Secret", r.Name),
				"put it there, and let the pod read that Secret with secretKeyRef or a volume"))
		}
		if !o.is("", "Secret") {
			continue
		}
		data, _ := o.data["data"].(wire.Manifest)
		for _, key := range slices.Sorted(maps.Keys(data)) {
			encoded, _ := data[key].(string)
			if text, err := base64.StdEncoding.DecodeString(encoded); err == nil && substitute.Uses(string(text), secret) {
				w.add(o.finding([]string{"data", key}, "names a secret variable in base64, as a secretGenerator writes it, where sites would not fill it in",
					"write the Secret as a manifest, with the variable under stringData"))
			}
		}
	}
}

// computedSecrets lists the secret variables that the variant's chart needs to see. It may see that a site sets none.
func (v *variant) computedSecrets() []string {
	return slices.DeleteFunc(v.app.SecretVariables(), func(name string) bool { return v.values[name] != secretSample })
}
