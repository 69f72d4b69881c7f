package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
)

// fetchDesired returns the whole desired state with each app's own secrets, and the envelope to store.
func (t *talk) fetchDesired(ctx context.Context, id enrol.Identity) (wire.Envelope, *wire.Desired, error) {
	env, want, err := t.getDesired(ctx, id, wire.PathDesired+"?"+wire.QueryJoinedSecrets)
	if err != nil || len(want.JoinedSecrets) == 0 {
		return env, want, err
	}
	if err := secrets.Split(t.depot.Assigned(), want, id.Seal); err != nil {
		// The apps without secrets must not wait, and the others report the cause.
		t.cfg.Log.Debug("joined secrets cannot be opened, each app's are fetched", "err", err)
		return t.getDesired(ctx, id, wire.PathDesired)
	}
	env.Payload, err = wire.AppendDesired(nil, want) // as in applyPatch, the signature was for the payload before
	return env, want, err
}

func (t *talk) getDesired(ctx context.Context, id enrol.Identity, path string) (env wire.Envelope, want *wire.Desired, err error) {
	if err := t.call(ctx, http.MethodGet, path, nil, wire.MaxEnvelope, &env); err != nil {
		return env, nil, err
	}
	want, err = wire.OpenDesired(env, id.Keys, id.Site)
	if errors.Is(err, wire.ErrSignature) {
		t.cfg.Identity.Renew() // the hub has perhaps another key now, which comes with the certificate
	}
	if err != nil {
		return env, nil, fmt.Errorf("desired state from the hub: %w", err)
	}
	return env, want, nil
}
