package depot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// While apps wait, the record names two documents. Assigned is the hub's. Document is the site's own, unsigned copy of
// it in which every waiting app is still at the release that runs. The worker applies Document and never sees a release
// before its activation, and neither does an older binary, which knows no other field.

// Assigned returns the hub's newest document on this disk, or nil. It is current when no app waits.
func (d *Depot) Assigned() *wire.Desired {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.next != nil {
		return d.next
	}
	return d.now
}

// AssignedEnvelope returns assigned as it is stored.
func (d *Depot) AssignedEnvelope() (env wire.Envelope, err error) {
	d.mu.Lock()
	digest := d.rec.Assigned
	if digest == "" {
		digest = d.rec.Document
	}
	d.mu.Unlock()
	data, err := d.Store.Read(digest)
	if err != nil {
		return env, fmt.Errorf("read the assigned release: %w", err)
	}
	return env, wire.Unmarshal(data, &env)
}

// LostAssignment reports that an older binary has rewritten the record without Assigned, so the site has the hub's
// generation but not the hub's document.
func (d *Depot) LostAssignment() bool {
	env, err := d.AssignedEnvelope()
	return err == nil && len(env.Signature) == 0
}

// AcceptPart is accept for a document of which only active is to run so far.
func (d *Depot) AcceptPart(ctx context.Context, env wire.Envelope, assigned, active *wire.Desired) error {
	if err := errors.Join(d.whole(assigned), active.Check("")); err != nil {
		return fmt.Errorf("accept release %s: %w", assigned.Release, err)
	}
	payload, err := json.Marshal(active)
	if err != nil {
		return err
	}
	digest, err := d.putEnvelope(env)
	if err != nil {
		return err
	}
	return d.commit(ctx, wire.Envelope{Payload: payload}, active, digest)
}

// commit makes a document the one that runs, in the datastore and then on this disk.
func (d *Depot) commit(ctx context.Context, env wire.Envelope, want *wire.Desired, assigned wire.Digest) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	digest, err := d.putEnvelope(env)
	if err != nil {
		return err
	}
	d.mu.Lock()
	step := d.rec.Step + 1
	d.mu.Unlock()
	rec := record{
		Document: digest, Generation: want.Generation, IssuedAt: want.IssuedAt, AcceptedAt: time.Now().UTC(),
		Assigned: assigned, Step: step,
	}
	if err := d.publish(ctx, rec, want); err != nil {
		return fmt.Errorf("accept release %s: %w", want.Release, err)
	}
	return d.keep(rec, want)
}

func (d *Depot) putEnvelope(env wire.Envelope) (wire.Digest, error) {
	data, err := json.Marshal(env)
	if err != nil {
		return "", err
	}
	return d.Store.Put(data)
}

// waiting reads the document that a record names as Assigned; nil if it names none.
func (d *Depot) waiting(rec record) (*wire.Desired, error) {
	if rec.Assigned == "" {
		return nil, nil
	}
	next, err := d.document(rec.Assigned)
	if err != nil {
		return nil, err
	}
	return next, nil
}

// blobs lists what a record needs: its documents and their bundles.
func (d *Depot) blobs(rec record, want *wire.Desired) ([]wire.Digest, error) {
	next, err := d.waiting(rec)
	if err != nil {
		return nil, err
	}
	all := []wire.Digest{rec.Document}
	apps := want.Apps
	if next != nil {
		all, apps = append(all, rec.Assigned), slices.Concat(apps, next.Apps)
	}
	for _, a := range apps {
		all = append(all, a.Bundle)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

func (r record) sameDocuments(other record) bool {
	return r.Document == other.Document && r.Assigned == other.Assigned
}

// behind reports whether other has activated at least as much of the same assignment.
func (r record) behind(other record) bool {
	return r.IssuedAt.Equal(other.IssuedAt) && r.Generation == other.Generation && r.Step <= other.Step
}

// CheckCurrent fails while this disk lags behind the datastore, as it may on a server that has just begun to lead.
func (d *Depot) CheckCurrent(ctx context.Context) error {
	rec, _, err := d.accepted(ctx)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil && !rec.sameDocuments(d.rec) {
		return errors.New("this server is still copying the assigned release")
	}
	return err
}

// ActivePart returns assigned with the waiting apps as they are in active.
func ActivePart(assigned, active *wire.Desired, waits map[string]activation.Decision) *wire.Desired {
	waiting := func(app wire.App) bool { _, has := waits[app.Name]; return has }
	part := *assigned
	part.Apps = slices.DeleteFunc(slices.Clone(assigned.Apps), waiting)
	for _, app := range ByName(active) {
		if waiting(app) {
			part.Apps = append(part.Apps, app)
		}
	}
	slices.SortFunc(part.Apps, func(a, b wire.App) int { return strings.Compare(a.Name, b.Name) })
	return &part
}
