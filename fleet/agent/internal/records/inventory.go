package records

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/agent/internal/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/content"
)

// Inventory is what one app has put into the cluster, or may have.
type Inventory struct {
	App     string        `json:"app"`
	Bundle  wire.Digest   `json:"bundle,omitempty"` // that was applied in full; empty while one is being applied
	Want    string        `json:"want,omitempty"`   // App.Key of it
	Objects []cluster.Ref `json:"objects"`
	Guards  wire.Guards   `json:"guards,omitzero"` // of the last bundle: they hold when the app itself goes
	Epoch   uint64        `json:"epoch"`           // of the agent that wrote it
	Lost    bool          `json:"-"`               // it could not be read
	// Removed means that the site no longer has the app, and Objects are what it has kept. An older agent ignores the
	// field, and only drops the inventory, because its Guards keep everything.
	Removed bool `json:"removed,omitempty"`
	// Team is that of the last bundle.
	Team string `json:"team,omitempty"`
	// Held is set if maxDeletePercent has kept the release from deleting anything.
	Held bool `json:"held,omitempty"`
	// Suspended is set while a search has removed the app tentatively.
	Suspended bool `json:"suspended,omitempty"`
	// Terminating are those of Objects that are deleted, and wait for a finalizer.
	Terminating []cluster.Ref `json:"terminating,omitempty"`
}

// PassTo notes the team of a new bundle. Names of apps are free once they are unused, so a team does not inherit objects
// that somebody else's app of that name was meant to keep: the team could prune them.
func (inv *Inventory) PassTo(team string) {
	if team != "" && team != inv.Team && inv.Guards.KeepOnRemoval {
		inv.Objects = nil
	}
	inv.Team = team
}

const keyInventory = "inventory/"

// ErrDeposed stops an agent that believes to lead while another, of a higher epoch, has gone on.
var ErrDeposed = errors.New("another server of the site works for the hub now")

// ErrOvertaken tells that a value is not as it was read. That may be a write of this agent's own that was given up and came late: it looks again.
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

// ReadInventory returns that of an app, and its revision.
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
	if err != nil { // the app is applied all the same; what it has left behind earlier stays
		return Inventory{App: app, Lost: true, Epoch: h.Epoch}, revision, nil
	}
	return inv, revision, nil
}

// Fence says whether an agent of a higher term has worked on an app.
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

// WriteInventory replaces that of an app, if nobody else has meanwhile. Pieces are of a generation of their own, so that what is read is of one.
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

// dropPieces removes the pieces of an app's inventory but those of one generation.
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

// Inventories lists the apps that have one.
func Inventories(ctx context.Context, kv KV) ([]string, error) {
	keys, err := kv.List(ctx, keyInventory)
	for i, k := range keys {
		keys[i] = strings.TrimPrefix(k, keyInventory)
	}
	return keys, err
}
