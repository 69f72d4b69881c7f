package substitute

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Uses reports whether a text names one of some variables.
func Uses(text string, variables []string) (uses bool) {
	scan(text, func(_ int, r Reference) { uses = uses || r.names(variables) })
	return uses
}

// MisplacedSecrets lists where an object names a secret variable, other than under stringData of a Secret. The hub
// refuses such a commit, and a site such an object: it may have rendered a chart to other objects than the hub.
func MisplacedSecrets(object wire.Manifest, secret []string) []Reference {
	if len(secret) == 0 || wire.Untouched(object) {
		return nil
	}
	isSecret := object["apiVersion"] == "v1" && object["kind"] == "Secret"
	return slices.DeleteFunc(References(object), func(r Reference) bool {
		return !r.names(secret) || (isSecret && len(r.Path) == 2 && r.Path[0] == "stringData")
	})
}

func (r Reference) names(variables []string) bool {
	return r.Closed && !r.Escaped && slices.Contains(variables, r.Name)
}
