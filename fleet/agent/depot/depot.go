// Package depot keeps the accepted release in the datastore and on every server's disk. A power cut at any write leaves
// the old release or the new one.
package depot

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/versioned"
)

// Depot keeps the releases that a site has accepted: in the datastore, which all servers have, and as files on this server's disk.
//
// In the datastore, "accepted" names the document by digest, and blobs are "blob/HEX" (how many pieces) with "piece/HEX/N", compressed. Pieces
// are written before what names them and removed after it.
type Depot struct {
	dir   string
	Store *content.Store
	KV    records.KV
	log   *slog.Logger
	// refused is set when this disk has a record of a newer format. Falling back to an earlier file would apply an old
	// release, so the depot then offers and accepts nothing.
	refused error

	writing sync.Mutex // held by settle and commit, which the worker and the activator may call at once

	mu   sync.Mutex
	now  *wire.Desired // newest on this disk
	next *wire.Desired // of rec.Assigned
	rec  record
	// good are bundles that apps may go back to; they stay, however old. Nothing is removed before it is known which.
	good      map[wire.Digest]bool
	goodKnown bool
	tooNew    error // why the datastore's record was last refused, or nil
}

// record says which document was accepted.
type record struct {
	Document   wire.Digest `json:"document"` // of the envelope, a blob
	Generation int64       `json:"generation"`
	IssuedAt   time.Time   `json:"issuedAt"`
	AcceptedAt time.Time   `json:"acceptedAt"`
	// Assigned is the envelope of the hub's document while apps of it wait; see depot_assigned.go.
	Assigned wire.Digest `json:"assigned,omitempty"`
	// Step orders the records of one assignment.
	Step int64 `json:"step,omitempty"`
}

const (
	keyAccepted = "accepted"
	keyBlob     = "blob/"
	keepOnDisk  = 3
)

// Open loads the newest complete release in dir. Settle or Mirror then compares that with the datastore.
func Open(dir string, store *content.Store, kv records.KV, log *slog.Logger) (*Depot, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open the releases of this site: %w", err)
	}
	d := &Depot{dir: dir, Store: store, KV: kv, log: log}
	files, err := d.files()
	if err != nil {
		return nil, err
	}
	for _, f := range slices.Backward(files) { // the newest that is whole
		rec, want, err := d.load(f)
		if errors.Is(err, versioned.ErrNewer) {
			d.refused = err
			break
		}
		var next *wire.Desired
		if err == nil {
			next, err = d.waiting(rec)
		}
		if err == nil && next != nil {
			err = d.whole(next)
		}
		if err != nil {
			log.Warn("an accepted release on this disk cannot be used", "file", f, "err", err)
			continue
		}
		d.rec, d.now, d.next = rec, want, next
		break
	}
	return d, nil
}

// files lists the accepted releases on this disk, the newest last.
func (d *Depot) files() ([]string, error) {
	entries, err := os.ReadDir(d.dir)
	if err != nil {
		return nil, fmt.Errorf("list the releases of this site: %w", err)
	}
	var out []string
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".json") && !strings.HasPrefix(e.Name(), ".") {
			out = append(out, e.Name())
		}
	}
	slices.Sort(out)
	return out, nil
}

func (d *Depot) load(file string) (record, *wire.Desired, error) {
	var rec record
	data, err := os.ReadFile(filepath.Join(d.dir, file))
	if err != nil {
		return rec, nil, err
	}
	if err := records.AcceptedFormat.Check(filepath.Join(d.dir, file), data); err != nil {
		return rec, nil, err
	}
	if err := wire.Unmarshal(data, &rec); err != nil {
		return rec, nil, err
	}
	want, err := d.document(rec.Document)
	if err != nil {
		return rec, nil, err
	}
	return rec, want, d.whole(want)
}

// document reads an accepted document from the disk. Its signature was checked when it was accepted; its key may be gone by now.
func (d *Depot) document(digest wire.Digest) (*wire.Desired, error) {
	data, err := d.Store.Read(digest)
	if err != nil {
		return nil, err
	}
	var env wire.Envelope
	if err := wire.Unmarshal(data, &env); err != nil {
		return nil, fmt.Errorf("read an accepted release: %w", err)
	}
	var want wire.Desired
	if err := wire.Unmarshal(env.Payload, &want); err != nil {
		return nil, fmt.Errorf("read an accepted release: %w", err)
	}
	return &want, want.Check("")
}

// whole tells whether all bundles are on this disk.
func (d *Depot) whole(want *wire.Desired) error {
	for _, a := range want.Apps {
		if _, err := d.Store.Stat(a.Bundle); err != nil {
			return fmt.Errorf("bundle of %s: %w", a.Name, err)
		}
	}
	return nil
}

// Current is the newest release that is whole on this disk, or nil.
func (d *Depot) Current() *wire.Desired {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.now
}

// newer says whether a document may replace the accepted one. An old one that somebody sends again may not; one of a hub that was restored
// from a backup, and counts from a lower number, may. So may the same one again: its secrets are then sealed anew.
func newer(have record, want *wire.Desired) bool {
	return have.Document == "" || want.IssuedAt.After(have.IssuedAt) || (want.IssuedAt.Equal(have.IssuedAt) && want.Generation >= have.Generation)
}

// Accept makes a document that whose release the site runs. Its bundles must be in the store.
func (d *Depot) Accept(ctx context.Context, env wire.Envelope, want *wire.Desired) error {
	if err := d.whole(want); err != nil {
		return fmt.Errorf("accept release %s: %w", want.Release, err)
	}
	return d.commit(ctx, env, want, "")
}

// publishAtOnce lets several bundles share a flush of the datastore's log. Each is held in memory meanwhile.
const publishAtOnce = 4

// publish writes a release into the datastore, its pieces first.
func (d *Depot) publish(ctx context.Context, rec record, want *wire.Desired) error {
	old, revision, err := d.accepted(ctx)
	if err != nil {
		return err
	}
	if old.sameDocuments(rec) {
		return nil
	}
	if !newer(old, want) || rec.behind(old) {
		return fmt.Errorf("a newer one, of generation %d, was accepted meanwhile", old.Generation)
	}
	blobs, err := d.blobs(rec, want)
	if err != nil {
		return err
	}
	published, err := d.KV.List(ctx, keyBlob)
	if err != nil {
		return err
	}
	var writes errgroup.Group
	writes.SetLimit(publishAtOnce)
	for _, digest := range blobs {
		if !slices.Contains(published, keyBlob+digest.Hex()) {
			writes.Go(func() error { return d.PublishBlob(ctx, digest) })
		}
	}
	if err := writes.Wait(); err != nil {
		return err
	}
	data, err := records.AcceptedFormat.Marshal(rec)
	if err != nil {
		return err
	}
	ok, err := d.KV.Put(ctx, keyAccepted, data, revision)
	if err != nil {
		return err
	}
	if !ok {
		return errors.New("another server of the site accepts a release at this moment")
	}
	return d.prune(ctx, blobs)
}

func (d *Depot) accepted(ctx context.Context) (rec record, revision int64, err error) {
	if d.refused != nil {
		return rec, 0, d.refused
	}
	data, revision, err := d.KV.Get(ctx, keyAccepted)
	if err != nil {
		return rec, revision, err
	}
	err = records.AcceptedFormat.Check("the record of the accepted release", data)
	d.mu.Lock()
	d.tooNew = err
	d.mu.Unlock()
	if err != nil || data == nil {
		return rec, revision, err
	}
	return rec, revision, wire.Unmarshal(data, &rec)
}

// Problem returns an error while a record of a newer format stops the depot.
func (d *Depot) Problem() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(d.refused, d.tooNew)
}

func (d *Depot) PublishBlob(ctx context.Context, digest wire.Digest) error {
	if head, _, err := d.KV.Get(ctx, keyBlob+digest.Hex()); err != nil || head != nil {
		return err
	}
	data, err := d.Store.Read(digest)
	if err != nil {
		return err
	}
	packed, err := content.Compress(data, nil)
	if err != nil {
		return err
	}
	head := records.BlobHead{Size: int64(len(data))}
	for piece := range slices.Chunk(packed, records.PieceBytes) {
		if _, err := d.KV.Put(ctx, pieceKey(digest, head.Pieces), piece, -1); err != nil {
			return err
		}
		head.Pieces++
	}
	text, err := json.Marshal(head)
	if err != nil {
		return err
	}
	_, err = d.KV.Put(ctx, keyBlob+digest.Hex(), text, -1)
	return err
}

func pieceKey(digest wire.Digest, n int) string {
	return records.KeyPiece + digest.Hex() + "/" + strconv.Itoa(n)
}

// prune removes from the datastore what the accepted release does not need. Older ones are on the servers' disks.
func (d *Depot) prune(ctx context.Context, blobs []wire.Digest) error {
	if err := d.learnGood(ctx); err != nil {
		return err
	}
	needed := map[string]bool{}
	for _, digest := range d.goodOnes() {
		needed[digest.Hex()] = true
	}
	for _, digest := range blobs {
		needed[digest.Hex()] = true
	}
	for _, prefix := range []string{keyBlob, records.KeyPiece} {
		keys, err := d.KV.List(ctx, prefix)
		if err != nil {
			return err
		}
		for _, key := range keys {
			hex, _, _ := strings.Cut(strings.TrimPrefix(key, prefix), "/")
			if !needed[hex] && !strings.HasPrefix(hex, "inventory-") {
				if err := d.KV.Delete(ctx, key); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Mirror copies the accepted release from the datastore to this disk.
func (d *Depot) Mirror(ctx context.Context) error {
	rec, _, err := d.accepted(ctx)
	if err != nil {
		return err
	}
	d.mu.Lock()
	mine := d.rec
	d.mu.Unlock()
	if rec.Document == "" || (rec.sameDocuments(mine) && rec.Step == mine.Step) {
		return nil
	}
	if err := d.copyBlob(ctx, rec.Document); err != nil {
		return err
	}
	want, err := d.document(rec.Document)
	if err != nil {
		return err
	}
	if rec.Assigned != "" {
		if err := d.copyBlob(ctx, rec.Assigned); err != nil {
			return err
		}
	}
	blobs, err := d.blobs(rec, want)
	if err != nil {
		return err
	}
	for _, digest := range blobs {
		if err := d.copyBlob(ctx, digest); err != nil {
			return err
		}
	}
	if err := d.copyGood(ctx); err != nil {
		return err
	}
	return d.keep(rec, want)
}

func (d *Depot) copyBlob(ctx context.Context, digest wire.Digest) error {
	if !digest.Valid() {
		return fmt.Errorf("%q is no digest", digest)
	}
	if _, err := d.Store.Read(digest); err == nil {
		return nil
	}
	var head records.BlobHead
	text, _, err := d.KV.Get(ctx, keyBlob+digest.Hex())
	if err != nil {
		return err
	}
	if text == nil {
		return fmt.Errorf("copy %s from the datastore: %w", digest.Short(), content.ErrNotFound)
	}
	if err := wire.Unmarshal(text, &head); err != nil {
		return err
	}
	var packed bytes.Buffer
	for n := range head.Pieces {
		piece, _, err := d.KV.Get(ctx, pieceKey(digest, n))
		if err != nil {
			return err
		}
		packed.Write(piece)
	}
	data, err := content.Decompress(packed.Bytes(), nil, head.Size)
	if err != nil {
		return fmt.Errorf("copy %s from the datastore: %w", digest.Short(), err)
	}
	if wire.DigestOf(data) != digest {
		return fmt.Errorf("copy %s from the datastore: %w", digest.Short(), content.ErrDamaged)
	}
	_, err = d.Store.Put(data)
	return err
}

// Settle brings disk and datastore together when this server begins to lead: the newer of both counts.
func (d *Depot) Settle(ctx context.Context) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	rec, _, err := d.accepted(ctx)
	if err != nil {
		return err
	}
	if err := d.copyGood(ctx); err != nil && !errors.Is(err, versioned.ErrNewer) { // the worker reports that for its app
		return err
	}
	d.mu.Lock()
	mine, now := d.rec, d.now
	d.mu.Unlock()
	if now != nil && !rec.sameDocuments(mine) && newer(rec, now) && !mine.behind(rec) {
		return d.publish(ctx, mine, now)
	}
	return d.Mirror(ctx)
}

// keep writes which release was accepted to this disk, and forgets all but the last three.
func (d *Depot) keep(rec record, want *wire.Desired) error {
	next, err := d.waiting(rec)
	if err != nil {
		return err
	}
	data, err := records.AcceptedFormat.Marshal(rec)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%020d-%012d.json", rec.IssuedAt.UnixNano(), rec.Generation)
	if err := atomicfile.Write(filepath.Join(d.dir, name), data, 0o600); err != nil {
		return err
	}
	d.mu.Lock()
	d.rec, d.now, d.next = rec, want, next
	d.mu.Unlock()
	return d.forget()
}

func (d *Depot) forget() error {
	files, err := d.files()
	if err != nil {
		return err
	}
	for len(files) > keepOnDisk {
		if err := os.Remove(filepath.Join(d.dir, files[0])); err != nil {
			return fmt.Errorf("forget an old release: %w", err)
		}
		files = files[1:]
	}
	needed := map[wire.Digest]bool{}
	for _, digest := range d.goodOnes() {
		needed[digest] = true
	}
	d.mu.Lock()
	known := d.goodKnown
	d.mu.Unlock()
	if !known {
		return nil
	}
	for _, f := range files {
		rec, want, err := d.load(f)
		if err != nil {
			continue
		}
		blobs, _ := d.blobs(rec, want) // a record that is not whole needs none
		for _, digest := range blobs {
			needed[digest] = true
		}
	}
	var old []wire.Digest
	err = d.Store.Walk(func(i content.Info) error {
		if !needed[i.Digest] && time.Since(i.Stored) > time.Hour { // younger ones may be part of what is being fetched
			old = append(old, i.Digest)
		}
		return nil
	})
	for _, digest := range old {
		err = errors.Join(err, d.Store.Delete(digest))
	}
	return err
}

// Protect keeps a bundle that an app may go back to.
func (d *Depot) Protect(digest wire.Digest) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.good == nil {
		d.good = map[wire.Digest]bool{}
	}
	d.good[digest] = true
}

// learnGood reads which bundles apps may go back to.
func (d *Depot) learnGood(ctx context.Context) error {
	list, err := records.GoodBundles(ctx, d.KV)
	if err != nil {
		return fmt.Errorf("find what apps may go back to: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.good, d.goodKnown = map[wire.Digest]bool{}, true
	for _, digest := range list {
		d.good[digest] = true
	}
	return nil
}

func (d *Depot) goodOnes() []wire.Digest {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.good))
}

// copyGood puts on this disk the releases that apps may return to. A restore adds those without a new accepted
// document, which is all that the other servers follow.
func (d *Depot) copyGood(ctx context.Context) error {
	if err := d.learnGood(ctx); err != nil {
		return err
	}
	for _, digest := range d.goodOnes() {
		if err := d.copyBlob(ctx, digest); err != nil && !errors.Is(err, content.ErrNotFound) {
			return err
		}
	}
	return nil
}

// Bundle reads and decodes a bundle from this server's disk.
func (d *Depot) Bundle(digest wire.Digest) (*wire.Bundle, error) {
	data, err := d.Store.Read(digest)
	if err != nil {
		return nil, fmt.Errorf("read the bundle: %w", err)
	}
	return wire.DecodeBundle(data)
}

func ByName(d *wire.Desired) map[string]wire.App {
	apps := map[string]wire.App{}
	if d != nil {
		for _, a := range d.Apps {
			apps[a.Name] = a
		}
	}
	return apps
}
