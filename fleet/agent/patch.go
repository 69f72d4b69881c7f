package agent

import (
	"errors"

	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
)

// applyPatch returns the desired state that a welcome's patch makes of have, and the envelope to store.
func (t *talk) applyPatch(id enrol.Identity, have *wire.Desired, welcome wire.Welcome) (wire.Envelope, *wire.Desired, error) {
	env, want, err := content.ApplyPatch(t.store, have, welcome, id.Keys)
	if err != nil || !welcome.Patch.CarrySecrets {
		return env, want, err
	}
	// unreadable opens only one app's secrets, so secrets for an old key must not be mixed with those for a new one.
	if releases.Unreadable(t.cfg.Identity, have, t.store.Read) {
		return env, nil, errors.New("the site lacks secrets that the patch leaves out")
	}
	if err := secrets.Carry(have, want, id.Seal, t.store.Read); err != nil {
		return env, nil, err
	}
	// The signature does not cover this payload. No version verifies a stored envelope; the signature only marks it as
	// the hub's assignment (LostAssignment).
	env.Payload, err = wire.AppendDesired(nil, want)
	return env, want, err
}
