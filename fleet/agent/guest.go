package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/images"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/agent/worker"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/loop"
)

// A guest's apps have a worker, a depot and inventories of their own, so they take no part in the host's releases,
// reports or rollouts. The guest's document is fetched once, and stays as it is for as long as the guest does.

// prefixedKV is the part of a KV below a prefix.
type prefixedKV struct {
	kv     KV
	prefix string
}

func guestKV(kv KV, site string) prefixedKV { return prefixedKV{kv, "guest/" + site + "/"} }

func (p prefixedKV) Get(ctx context.Context, key string) ([]byte, int64, error) {
	return p.kv.Get(ctx, p.prefix+key)
}

func (p prefixedKV) Put(ctx context.Context, key string, value []byte, revision int64) (bool, error) {
	return p.kv.Put(ctx, p.prefix+key, value, revision)
}

func (p prefixedKV) Delete(ctx context.Context, key string) error {
	return p.kv.Delete(ctx, p.prefix+key)
}

func (p prefixedKV) List(ctx context.Context, prefix string) ([]string, error) {
	keys, err := p.kv.List(ctx, p.prefix+prefix)
	for i := range keys {
		keys[i] = strings.TrimPrefix(keys[i], p.prefix)
	}
	return keys, err
}

func (p prefixedKV) clear(ctx context.Context) error {
	keys, err := p.List(ctx, "")
	for _, key := range keys {
		err = errors.Join(err, p.Delete(ctx, key))
	}
	return err
}

// hostIdentity opens a guest's secrets, which name the guest and are sealed to the host's key.
type hostIdentity struct {
	host Identity
	site string
}

func (h hostIdentity) Identity() (enrol.Identity, bool) {
	id, ok := h.host.Identity()
	id.Site = h.site
	return id, ok
}

func (h hostIdentity) Renew() { h.host.Renew() }

// openGuestDepot starts with an empty directory, because only the leader has a copy and this one may be of an earlier stay.
func (r *recovery) openGuestDepot(site string) (d *depot.Depot, remove func(), err error) {
	dir := filepath.Join(r.cfg.Dir, "guests", site)
	if err := os.RemoveAll(dir); err != nil {
		return nil, nil, err
	}
	store, err := content.Open(filepath.Join(dir, "blobs"))
	if err == nil {
		d, err = depot.Open(filepath.Join(dir, "releases"), store, guestKV(r.cfg.KV, site), r.cfg.Log.With("guest", site))
	}
	return d, func() { _ = os.RemoveAll(dir) }, err
}

// prepareGuest fetches a guest's apps, and adds their namespaces to the plan. The notes say what the guest lacks here.
func (r *recovery) prepareGuest(ctx context.Context, order wire.Order, plan *transfer.Plan) (notes []string, err error) {
	site, scope := order.Site, r.orders.current().scope(order.Site)
	d, remove, err := r.openGuestDepot(site)
	if err != nil {
		return nil, err
	}
	defer remove()
	if err := r.clearGuest(ctx, scope); err != nil {
		return nil, err
	}
	if err := r.fetchGuest(ctx, site, d); err != nil {
		return nil, fmt.Errorf("fetch the apps of %s: %w", site, err)
	}
	names := &guest.Map{Site: site}
	names.Add(append(plan.Names, corev1.NamespaceDefault))
	for _, app := range d.Current().Apps {
		b, err := d.Bundle(app.Bundle)
		if err != nil {
			return nil, fmt.Errorf("app %s: %w", app.Name, err)
		}
		var left []string
		for _, o := range guest.Fill(b, app.Variables) {
			if names.Learn(o); !guest.Moves(o) {
				left = append(left, cluster.RefOf(&unstructured.Unstructured{Object: o}).String())
			}
		}
		if len(left) > 0 {
			notes = append(notes, fmt.Sprintf("app %s runs without what would configure this whole site: %s", app.Name, strings.Join(left, ", ")))
		}
	}
	for name := range names.Names {
		if !strings.Contains(name, ".") {
			plan.Namespaces = append(plan.Namespaces, names.Namespace(name))
		}
	}
	if r.cfg.Backups != nil {
		if status, err := r.cfg.Backups.Status(ctx); err == nil && status.Interval == 0 {
			notes = append(notes, "the host makes no backups, and failback needs one: turn on spec.backups in its SiteSettings")
		}
	}
	return notes, r.orders.update(ctx, func(record recoveryRecord) recoveryRecord {
		record.Guests = withEntry(record.Guests, site, slices.Sorted(maps.Keys(names.Names)))
		return record
	})
}

// clearGuest removes what the agent remembers of an earlier stay, which may have had other host names.
func (r *recovery) clearGuest(ctx context.Context, scope transfer.Scope) error {
	c := r.worker.Cluster().Client
	if err := transfer.EnsureNamespace(ctx, c, scope.StoreNamespace()); err != nil {
		return err
	}
	err := c.DeleteAllOf(ctx, &corev1.Secret{}, client.InNamespace(scope.StoreNamespace()), client.HasLabels{releases.LabelReleaseOf})
	return errors.Join(err, guestKV(r.cfg.KV, scope.Guest.Site).clear(ctx))
}

func (r *recovery) fetchGuest(ctx context.Context, site string, d *depot.Depot) error {
	var envelope wire.Envelope
	if err := r.talk.call(ctx, http.MethodGet, wire.PathGuest+site, nil, wire.MaxEnvelope, &envelope); err != nil {
		return err
	}
	id, _ := r.cfg.Identity.Identity()
	want, err := wire.OpenDesired(envelope, id.Keys, site)
	if err != nil {
		return err
	}
	hub := content.Client{HTTP: r.talk.http, Base: channel.BaseURL, Store: d.Store}
	for _, app := range want.Apps {
		data, err := r.talk.store.Read(app.Bundle) // most are the host's too
		if err == nil {
			_, err = d.Store.Put(data)
		} else {
			err = hub.Fetch(ctx, app.Bundle, app.Size)
		}
		if err != nil {
			return fmt.Errorf("app %s: %w", app.Name, err)
		}
	}
	return d.Accept(ctx, envelope, want)
}

// runGuest keeps a guest's apps running until ctx ends.
func (r *recovery) runGuest(ctx context.Context, order wire.Order) error {
	site, scope := order.Site, r.orders.current().scope(order.Site)
	d, remove, err := r.openGuestDepot(site)
	if err != nil {
		return err
	}
	defer remove()
	if err := d.Settle(ctx); err != nil {
		return err
	}
	if d.Current() == nil { // this site was itself restored from a snapshot
		return fmt.Errorf("this site does not have the apps of %s: cancel the failover and begin it again", site)
	}
	if err := transfer.Isolate(ctx, r.worker.Cluster().Client, scope); err != nil {
		return err
	}
	if err := r.resume(ctx, site); err != nil {
		return err
	}
	cfg := r.cfg
	cfg.KV, cfg.Identity, cfg.Log = d.KV, hostIdentity{cfg.Identity, site}, cfg.Log.With("guest", site)
	w := worker.New(cfg.forWorker(), d, report.NewStates(), r.talk.epoch)
	w.Guest = scope.Guest
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { w.Run(ctx) })
	if !loop.Wait(ctx, w.Begun()) {
		return nil
	}
	r.setGuestImages(site, images.New(cfg.forImages(), d, w))
	defer r.setGuestImages(site, nil)
	r.watch(ctx, site, order, w)
	return nil
}

func (r *recovery) setGuestImages(site string, sets *images.Sets) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.guests = withEntry(r.guests, site, sets); sets == nil {
		delete(r.guests, site)
	}
	pace.Poke(r.worker.ReleasesChanged())
}

// guestImages returns the images that the running guests need.
func (r *recovery) guestImages(ctx context.Context) (all []staging.Set, err error) {
	r.mu.Lock()
	guests := r.guests
	r.mu.Unlock()
	for site, guestSets := range guests {
		sets, err := guestSets.Wanted(ctx)
		if err != nil {
			return nil, err
		}
		for _, set := range sets { // where a tag has two digests, the host's wins
			set.App, set.Role = set.App+guest.Suffix(site), staging.Staging
			all = append(all, set)
		}
	}
	return all, nil
}

// remove deletes a guest whose data has gone elsewhere.
func (r *recovery) remove(ctx context.Context, order wire.Order) error {
	saved := map[string]bool{}
	if r.cfg.Volumes != nil && r.cfg.Backups != nil {
		volumes, err := r.cfg.Volumes.List(ctx)
		status, statusErr := r.cfg.Backups.Status(ctx)
		if err = errors.Join(err, statusErr); err != nil {
			return err
		}
		for _, v := range volumes {
			saved[v.Namespace+"/"+v.Claim] = !status.Last[v.ID].IsZero()
		}
	}
	backedUp := func(namespace, claim string) bool { return saved[namespace+"/"+claim] }
	kept, err := transfer.Remove(ctx, r.worker.Cluster().Client, r.orders.current().scope(order.Site), backedUp)
	if err != nil {
		return err
	}
	r.cfg.Log.Info("guest removed", "site", order.Site, "kept", kept)
	return r.finish(ctx, order.Site, order, nil)
}

// forget drops a guest of which no namespace is left.
func (r *recovery) forget(ctx context.Context, site string) error {
	_, err := transfer.Remove(ctx, r.worker.Cluster().Client, r.orders.current().scope(site), func(string, string) bool { return false })
	if err = errors.Join(err, guestKV(r.cfg.KV, site).clear(ctx)); err != nil {
		return err
	}
	return r.orders.update(ctx, func(record recoveryRecord) recoveryRecord {
		if _, ordered := record.Orders[site]; !ordered {
			record.Guests, record.Finished = maps.Clone(record.Guests), maps.Clone(record.Finished)
			delete(record.Guests, site)
			delete(record.Finished, site)
		}
		return record
	})
}
