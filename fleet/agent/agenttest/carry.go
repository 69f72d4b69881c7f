package agenttest

import (
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
)

// CarrySecrets makes every patch leave out all secrets, including changed ones, which the site must notice.
func (h *Hub) CarrySecrets() { h.carry.Store(true) }

func (h *Hub) carryingPatch(patcher *content.Patcher, reported []wire.AppStatus, d *wire.Desired) *wire.Patch {
	patch, err := patcher.Make(reported, d, func() (wire.Envelope, error) {
		return wire.SealPartialWith(new([]byte), d, h.key)
	})
	if err != nil || patch == nil {
		return nil // the site fetches its desired state
	}
	patch.CarrySecrets = true
	return patch
}
