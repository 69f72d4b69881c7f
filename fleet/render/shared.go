package render

import (
	"strings"

	"github.com/atollhq/atoll/fleet/secrets"
)

const otherHubsSecret = "is not encrypted to this hub, whose own sites do not need it: each hub that does checks it"

// isOtherHubs reports whether a secret that failed to open may be left to the other hubs of a shared repository.
func (r *Renderer) isOtherHubs(v *variant, err error) bool {
	// By its text, because a secrets.ValueError keeps no more of its cause.
	return r.Shared && !v.inUse && err != nil && strings.Contains(err.Error(), secrets.ErrNotForHub.Error())
}
