package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/content"
)

// ref names an object of the cluster.
type ref struct {
	Group     string `json:"g,omitempty"`
	Version   string `json:"v"`
	Kind      string `json:"k"`
	Namespace string `json:"ns,omitempty"`
	Name      string `json:"n"`
}

func refOf(o *unstructured.Unstructured) ref {
	gvk := o.GroupVersionKind()
	return ref{gvk.Group, gvk.Version, gvk.Kind, o.GetNamespace(), o.GetName()}
}

// same tells objects apart; the version of the API in which they were written does not.
func (r ref) same() ref { r.Version = ""; return r }

// is reports whether two refs name the same object.
func (r ref) is(other ref) bool { return r.same() == other.same() }

// groupKind returns the kind with its group, as "apps/Deployment" or "/Secret".
func (r ref) groupKind() string { return r.Group + "/" + r.Kind }

func (r ref) isClaim() bool { return r.groupKind() == "/PersistentVolumeClaim" }

func (r ref) wire() wire.Object {
	return wire.Object{Group: r.Group, Kind: r.Kind, Namespace: r.Namespace, Name: r.Name}
}

func (r ref) gvk() schema.GroupVersionKind {
	return schema.GroupVersionKind{Group: r.Group, Version: r.Version, Kind: r.Kind}
}

// String is how people name the object.
func (r ref) String() string {
	if r.Namespace == "" {
		return r.Kind + "/" + r.Name
	}
	return r.Kind + "/" + r.Namespace + "/" + r.Name
}

func (r ref) object() *unstructured.Unstructured {
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(r.gvk())
	o.SetNamespace(r.Namespace)
	o.SetName(r.Name)
	return o
}

// inventory is what one app has put into the cluster, or may have.
type inventory struct {
	App     string      `json:"app"`
	Bundle  wire.Digest `json:"bundle,omitempty"` // that was applied in full; empty while one is being applied
	Want    string      `json:"want,omitempty"`   // wantKey of it
	Objects []ref       `json:"objects"`
	Guards  wire.Guards `json:"guards,omitzero"` // of the last bundle: they hold when the app itself goes
	Epoch   uint64      `json:"epoch"`           // of the agent that wrote it
	Lost    bool        `json:"-"`               // it could not be read
	// Removed means that the site no longer has the app, and Objects are what it has kept. An older agent ignores the
	// field, and only drops the inventory, because its Guards keep everything.
	Removed bool `json:"removed,omitempty"`
}

const keyInventory = "inventory/"

// errDeposed stops an agent that believes to lead while another, of a higher epoch, has gone on.
var errDeposed = errors.New("another server of the site works for the hub now")

// errOvertaken tells that a value is not as it was read. That may be a write of this agent's own that was given up and came late: it looks again.
var errOvertaken = errors.New("what the site remembers of the app has changed meanwhile")

func decodeInventoryHead(app string, data []byte) (h blobHead, err error) {
	if err := inventoryFormat.Check("the inventory of "+app, data); err != nil {
		return h, err
	}
	if err := wire.Unmarshal(data, &h); err != nil {
		return h, fmt.Errorf("read the inventory of %s: %w", app, err)
	}
	return h, nil
}

// readInventory returns that of an app, and its revision.
func readInventory(ctx context.Context, kv KV, app string) (inventory, int64, error) {
	inv := inventory{App: app}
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
		piece, _, err := kv.Get(ctx, fmt.Sprintf("%s%s/%d/%d", keyPiece, "inventory-"+app, h.Serial, n))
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
		return inventory{App: app, Lost: true, Epoch: h.Epoch}, revision, nil
	}
	return inv, revision, nil
}

// fence says whether an agent of a higher term has worked on an app.
func fence(ctx context.Context, kv KV, app string, epoch uint64) error {
	head, _, err := kv.Get(ctx, keyInventory+app)
	if err != nil || head == nil {
		return err
	}
	h, err := decodeInventoryHead(app, head)
	if err != nil {
		return err
	}
	if h.Epoch > epoch {
		return errDeposed
	}
	return nil
}

// writeInventory replaces that of an app, if nobody else has meanwhile. Pieces are of a generation of their own, so that what is read is of one.
func writeInventory(ctx context.Context, kv KV, inv inventory, revision int64) (int64, error) {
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
			return 0, errDeposed
		}
		if now != revision {
			return 0, errOvertaken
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
	h := blobHead{Size: int64(len(data)), Serial: serial, Epoch: inv.Epoch}
	for piece := range slices.Chunk(packed, pieceBytes) {
		if _, err := kv.Put(ctx, fmt.Sprintf("%s%s/%d/%d", keyPiece, "inventory-"+inv.App, serial, h.Pieces), piece, -1); err != nil {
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
		return 0, errOvertaken
	}
	if err := dropPieces(ctx, kv, inv.App, serial); err != nil {
		return 0, err
	}
	_, revision, err = kv.Get(ctx, key)
	return revision, err
}

// dropPieces removes the pieces of an app's inventory but those of one generation.
func dropPieces(ctx context.Context, kv KV, app string, keep int64) error {
	prefix := keyPiece + "inventory-" + app + "/"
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

func deleteInventory(ctx context.Context, kv KV, app string) error {
	if err := kv.Delete(ctx, keyInventory+app); err != nil {
		return err
	}
	return dropPieces(ctx, kv, app, -1)
}

// inventories lists the apps that have one.
func inventories(ctx context.Context, kv KV) ([]string, error) {
	keys, err := kv.List(ctx, keyInventory)
	for i, k := range keys {
		keys[i] = strings.TrimPrefix(k, keyInventory)
	}
	return keys, err
}

// union is what there may be while the second is put in the place of the first.
func union(a, b []ref) []ref {
	seen := map[ref]bool{}
	var out []ref
	for _, r := range slices.Concat(b, a) { // the newer version of the API counts
		if !seen[r.same()] {
			seen[r.same()] = true
			out = append(out, r)
		}
	}
	return out
}

// pruning is what to do with objects that an app has left behind.
type pruning struct {
	delete, keep []ref
	held         string // why nothing is deleted
}

// plan decides about pruning. It is pure. removed tells that the app as a whole goes, which somebody has decided on.
func plan(old, now []ref, guards wire.Guards, removed bool) pruning {
	stays := map[ref]bool{}
	for _, r := range now {
		stays[r.same()] = true
	}
	var p pruning
	for _, r := range old {
		switch {
		case stays[r.same()]:
		case guards.Keeps(r.wire(), removed) != "":
			p.keep = append(p.keep, r)
		default:
			p.delete = append(p.delete, r)
		}
	}
	p.held = guards.Holds(len(p.delete), len(old), removed)
	return p
}
