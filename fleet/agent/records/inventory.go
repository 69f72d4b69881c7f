package records

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
)

// Inventory lists the objects that one app may have in the cluster. An object is listed before it is applied, so that
// none is forgotten after a crash.
type Inventory struct {
	App    string      `json:"app"`
	Bundle wire.Digest `json:"bundle,omitempty"` // applied in full; empty while another is being applied
	// App.Key of that release
	Want    string        `json:"want,omitempty"`
	Objects []cluster.Ref `json:"objects"`
	Guards  wire.Guards   `json:"guards,omitzero"` // of the last bundle; they govern the app's removal
	Epoch   uint64        `json:"epoch"`           // of the agent that wrote it
	Lost    bool          `json:"-"`               // the stored record is damaged
	// Removed means that the site no longer has the app, and Objects are what it has kept. An older agent does not know
	// the field, and removes the app again. The Guards of such a record keep everything, so that agent only drops the
	// inventory.
	Removed bool `json:"removed,omitempty"`
	// Team is that of the last bundle.
	Team string `json:"team,omitempty"`
	// Held is set if maxDeletePercent has kept the release from deleting anything.
	Held bool `json:"held,omitempty"`
	// Suspended is set while a search has removed the app tentatively.
	Suspended bool `json:"suspended,omitempty"`
	// Terminating are those of Objects that are deleted, and wait for a finalizer.
	Terminating []cluster.Ref `json:"terminating,omitempty"`
	// Spared are those of Objects whose deletion the guards have allowed, and which stay until a release is healthy. They
	// do not count towards the maxDeletePercent of a later release.
	Spared []cluster.Ref `json:"spared,omitempty"`
}

// PassTo notes the team of a new bundle. A team may take the name of an app that was removed and whose objects were
// kept. It does not inherit those objects, because it could then prune them.
func (inv *Inventory) PassTo(team string) {
	if team != "" && team != inv.Team && inv.Guards.KeepOnRemoval {
		inv.Objects = nil
	}
	inv.Team = team
}

const keyInventory = "inventory/"

// ErrDeposed means that another server has become the leader, with a higher epoch, and has worked on the app. This
// agent must stop writing.
var ErrDeposed = errors.New("another server of the site works for the hub now")

// ErrOvertaken means that a record has changed since it was read. The cause may be this agent's own write, which timed
// out and was stored late. The caller reads the record again.
var ErrOvertaken = errors.New("what the site remembers of the app has changed meanwhile")

func decodeInventoryHead(app string, data []byte) (h BlobHead, err error) {
	if err := inventoryFormat.Check("the inventory of "+app, data); err != nil {
		return h, err
	}
	if err := wire.Unmarshal(data, &h); err != nil {
		return h, fmt.Errorf("read the inventory of %s: %w", app, err)
	}
	return h, nil
}

// ReadInventory returns an app's inventory and its revision, which is 0 if there is none.
func ReadInventory(ctx context.Context, kv KV, app string) (Inventory, int64, error) {
	inv := Inventory{App: app}
	head, revision, err := kv.Get(ctx, keyInventory+app)
	if err != nil || head == nil {
		return inv, revision, err
	}
	h, err := decodeInventoryHead(app, head)
	if err != nil {
		return inv, revision, err
	}
	var packed []byte
	for n := range h.Pieces {
		piece, _, err := kv.Get(ctx, fmt.Sprintf("%s%s/%d/%d", KeyPiece, "inventory-"+app, h.Serial, n))
		if err != nil {
			return inv, revision, err
		}
		packed = append(packed, piece...)
	}
	data, err := content.Decompress(packed, nil, h.Size)
	if err == nil {
		err = wire.Unmarshal(data, &inv)
	}
	// A damaged inventory must not keep the app from being applied. The objects that only it listed are never pruned.
	if err != nil {
		return Inventory{App: app, Lost: true, Epoch: h.Epoch}, revision, nil
	}
	return inv, revision, nil
}

// Fence returns ErrDeposed if an agent of a higher epoch has worked on an app.
func Fence(ctx context.Context, kv KV, app string, epoch uint64) error {
	head, _, err := kv.Get(ctx, keyInventory+app)
	if err != nil || head == nil {
		return err
	}
	h, err := decodeInventoryHead(app, head)
	if err != nil {
		return err
	}
	if h.Epoch > epoch {
		return ErrDeposed
	}
	return nil
}

// WriteInventory replaces an app's inventory if that still has the given revision, and returns the new revision. An
// inventory takes several writes, and the power may fail between them. So the new pieces get a new serial, and a reader
// sees the old ones until the head is replaced.
func WriteInventory(ctx context.Context, kv KV, inv Inventory, revision int64) (int64, error) {
	key := keyInventory + inv.App
	var serial int64
	if old, now, err := kv.Get(ctx, key); err != nil {
		return 0, err
	} else if old != nil {
		h, err := decodeInventoryHead(inv.App, old)
		if err != nil {
			return 0, err
		}
		if h.Epoch > inv.Epoch {
			return 0, ErrDeposed
		}
		if now != revision {
			return 0, ErrOvertaken
		}
		serial = h.Serial + 1
	}
	data, err := json.Marshal(inv)
	if err != nil {
		return 0, err
	}
	packed, err := content.Compress(data, nil)
	if err != nil {
		return 0, err
	}
	h := BlobHead{Size: int64(len(data)), Serial: serial, Epoch: inv.Epoch}
	for piece := range slices.Chunk(packed, PieceBytes) {
		if _, err := kv.Put(ctx, fmt.Sprintf("%s%s/%d/%d", KeyPiece, "inventory-"+inv.App, serial, h.Pieces), piece, -1); err != nil {
			return 0, err
		}
		h.Pieces++
	}
	text, err := inventoryFormat.Marshal(h)
	if err != nil {
		return 0, err
	}
	ok, err := kv.Put(ctx, key, text, revision)
	if err != nil {
		return 0, err
	}
	if !ok {
		return 0, ErrOvertaken
	}
	if err := dropPieces(ctx, kv, inv.App, serial); err != nil {
		return 0, err
	}
	_, revision, err = kv.Get(ctx, key)
	return revision, err
}

// dropPieces removes the pieces of an app's inventory, except for those with the serial keep.
func dropPieces(ctx context.Context, kv KV, app string, keep int64) error {
	prefix := KeyPiece + "inventory-" + app + "/"
	keys, err := kv.List(ctx, prefix)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if !strings.HasPrefix(key, fmt.Sprintf("%s%d/", prefix, keep)) {
			if err := kv.Delete(ctx, key); err != nil {
				return err
			}
		}
	}
	return nil
}

func DeleteInventory(ctx context.Context, kv KV, app string) error {
	if err := kv.Delete(ctx, keyInventory+app); err != nil {
		return err
	}
	return dropPieces(ctx, kv, app, -1)
}

// Inventories lists the apps that have an inventory.
func Inventories(ctx context.Context, kv KV) ([]string, error) {
	keys, err := kv.List(ctx, keyInventory)
	for i, k := range keys {
		keys[i] = strings.TrimPrefix(k, keyInventory)
	}
	return keys, err
}
