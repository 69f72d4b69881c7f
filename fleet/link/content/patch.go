package content

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const (
	// maxPatch leaves room for the rest of a welcome. What is longer is worth requests that mind the site's budget and go on after a cut.
	maxPatch = wire.MaxHello - 1<<10
	// maxPatched bounds the bundles that one patch makes, which a site holds before it has checked a signature.
	maxPatched = 4 << 20
)

// Patcher tells sites a release as its difference from what they have.
type Patcher struct {
	store  *Store
	deltas *frames
}

// NewPatcher returns one for the bundles of a store.
func NewPatcher(store *Store) *Patcher { return &Patcher{store: store, deltas: newFrames(4 << 20)} }

// Make returns the patch that brings a site which has reported these apps to want; both lists are in the order of names. seal adds the
// secrets to want, and signs it. The patch leaves out the secrets of an app whose bundle stays. There is a patch even if no bundle changes, because
// a generation may only change an app's Activation. There is none, and seal is rarely called, when apps come or go, or too much changes.
// Errors are those of seal.
func (p *Patcher) Make(reported []wire.AppStatus, want *wire.Desired, seal func() (wire.Envelope, error)) (*wire.Patch, error) {
	deltas := p.between(reported, want.Apps)
	if deltas == nil {
		return nil, nil
	}
	env, err := seal()
	if err != nil {
		return nil, err
	}
	patch := &wire.Patch{Release: want.Release, Commit: want.Commit, IssuedAt: want.IssuedAt, Deltas: deltas, Secrets: map[string][]byte{}, Signature: env.Signature, KeyID: env.KeyID}
	patch.Activations, patch.Origins = map[string]wire.Activation{}, want.Origins
	for _, a := range want.Apps {
		switch _, changes := deltas[a.Name]; {
		case len(a.Secrets) == 0:
		case !changes:
			patch.KeepSecrets = true
		default:
			patch.Secrets[a.Name] = a.Secrets
		}
		if a.Activation != wire.ActivateInWindow {
			patch.Activations[a.Name] = a.Activation
		}
	}
	if text, err := json.Marshal(patch); err != nil || len(text) > maxPatch {
		return nil, err
	}
	return patch, nil
}

// between compresses the bundles that change against those before them.
func (p *Patcher) between(reported []wire.AppStatus, want []wire.App) map[string][]byte {
	if !slices.EqualFunc(reported, want, func(r wire.AppStatus, a wire.App) bool { return r.Name == a.Name }) {
		return nil
	}
	deltas, sent, made := map[string][]byte{}, 0, int64(0)
	for i, a := range want {
		if reported[i].Wanted == a.Bundle {
			continue
		}
		if made += a.Size; made > maxPatched {
			return nil
		}
		delta, err := p.delta(reported[i].Wanted, a.Bundle)
		if sent += len(delta); err != nil || delta == nil || sent > maxPatch { // the old bundle may be gone: that costs only bytes
			return nil
		}
		deltas[a.Name] = delta
	}
	return deltas
}

// delta is nil when it is too long for a patch.
func (p *Patcher) delta(from, to wire.Digest) ([]byte, error) {
	return p.deltas.get(string(to)+string(from), func() ([]byte, error) {
		old, err := p.store.Read(from)
		if err != nil || len(old) > maxDictionary {
			return nil, err
		}
		data, err := p.store.Read(to)
		if err != nil {
			return nil, err
		}
		delta, err := Compress(data, old)
		if len(delta) > maxPatch {
			return nil, nil
		}
		return slices.Clone(delta), err // without the room that the encoder left behind it
	})
}

// Bundles is where a site keeps them, such as a Store.
type Bundles interface {
	Read(wire.Digest) ([]byte, error)
	Put([]byte) (wire.Digest, error)
}

// ApplyPatch makes the document of a welcome with a patch out of the one that the site has, and keeps its new bundles if one of the keys has signed it.
// It shares variables and secrets with have. Errors: wire.ErrSignature, also when the hub has guessed wrong what the site has.
// With wire.Patch.CarrySecrets the result is partial, and the caller completes it with secrets.Carry.
func ApplyPatch(store Bundles, have *wire.Desired, welcome wire.Welcome, keys []wire.PublicKey) (wire.Envelope, *wire.Desired, error) {
	want, bundles, err := patched(store, have, welcome.Generation, welcome.Patch)
	if err != nil {
		return wire.Envelope{}, nil, err
	}
	env := wire.Envelope{Signature: welcome.Patch.Signature, KeyID: welcome.Patch.KeyID}
	verify := wire.VerifyDesired
	if welcome.Patch.CarrySecrets {
		verify = wire.VerifyPartial
	}
	if env.Payload, err = wire.AppendDesired(nil, want); err == nil {
		err = verify(env, keys)
	}
	if err == nil {
		err = want.Check(have.Site)
	}
	if err != nil {
		return env, nil, err
	}
	for _, data := range bundles {
		if _, err := store.Put(data); err != nil {
			return env, nil, err
		}
	}
	return env, want, nil
}

// patched is what a patch says, unchecked.
func patched(store Bundles, have *wire.Desired, generation int64, patch *wire.Patch) (want *wire.Desired, bundles [][]byte, err error) {
	want = &wire.Desired{Site: have.Site, Generation: generation, Release: patch.Release, Commit: patch.Commit, IssuedAt: patch.IssuedAt, Apps: slices.Clone(have.Apps)}
	want.Schedule, want.Retries, want.Origins = have.Schedule, have.Retries, patch.Origins
	room := int64(maxPatched)
	for i := range want.Apps {
		a := &want.Apps[i]
		a.Activation = patch.Activations[a.Name]
		delta, changes := patch.Deltas[a.Name]
		if changes || !patch.KeepSecrets {
			a.Secrets = patch.Secrets[a.Name]
		}
		if !changes {
			continue
		}
		data, err := store.Read(a.Bundle)
		if err == nil {
			data, err = Decompress(delta, data, room)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("patch app %s: %w", a.Name, err)
		}
		a.Bundle, a.Size = wire.DigestOf(data), int64(len(data))
		bundles, room = append(bundles, data), room-a.Size
	}
	return want, bundles, nil
}
