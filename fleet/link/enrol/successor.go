package enrol

import (
	"cmp"
	"context"
	"errors"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/rekey"
)

var errNotShared = errors.New("the leader has not shared the site's identity under the new site token yet")

// predates reports whether the nodes that a rekey removes may have this identity.
func (i Identity) predates(status rekey.Status) bool { return status.ID != "" && i.Rekey != status.ID }

// successor returns the identity that was made after a rekey, or nil.
func (i Identity) successor(status rekey.Status) *Identity {
	if i.Successor == nil || i.Successor.Rekey != status.ID {
		return nil
	}
	return i.Successor
}

func (k *Keeper) rekeyStatus(ctx context.Context) (rekey.Status, error) {
	if k.cfg.Rekey == nil {
		return rekey.Status{}, nil
	}
	return k.cfg.Rekey.Status(ctx)
}

// prepareSuccessor returns the shared identity with a successor. Any server may make it: the datastore takes the first.
func (k *Keeper) prepareSuccessor(ctx context.Context, status rekey.Status) (Identity, error) {
	k.changing.Lock()
	defer k.changing.Unlock()
	id, revision, err := k.shared(ctx)
	if err != nil || !id.Enrolled() {
		return id, cmp.Or(err, errNotShared)
	}
	if !id.predates(status) || id.successor(status) != nil {
		return id, nil
	}
	made, err := NewIdentity(id.Hub)
	if err != nil {
		return id, err
	}
	made.Rekey = status.ID
	id.Successor, id.Next = &made, nil // the removed nodes may have Next
	_, err = k.share(ctx, id, revision)
	return id, err
}

// adoptSuccessor makes the successor the identity of all servers.
func (k *Keeper) adoptSuccessor(ctx context.Context, status rekey.Status, certificate []byte) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	old, revision, err := k.shared(ctx)
	if err != nil || old.successor(status) == nil { // another server was first
		return err
	}
	id := *old.Successor
	if err := k.cfg.Client.check(id, wire.Enrolled{Site: old.Site, Certificate: certificate, Keys: old.Keys}); err != nil {
		return err
	}
	id.Site, id.Certificate, id.Keys, id.Roots, id.Token = old.Site, certificate, old.Keys, old.Roots, hashSecret(k.cfg.Token)
	id.Hub, id.Epoch, id.FormerHubs = old.Hub, old.Epoch, old.FormerHubs
	id.FormerSeals = append([]string{old.Seal}, old.FormerSeals[:min(len(old.FormerSeals), maxFormerSeals-1)]...)
	if _, err := k.share(ctx, id, revision); err != nil {
		return err
	}
	k.cfg.Log.Info("the hub has accepted the site's new identity", "site", id.Site, "rekey", status.ID)
	return nil
}
