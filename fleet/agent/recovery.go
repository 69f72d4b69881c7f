package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/images"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/agent/worker"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// recovery carries out the site's orders while this server leads: one task for its own apps, and one for each guest.
// A task starts from the beginning after an error or a change of leader, so each of its steps can be repeated.
type recovery struct {
	cfg    Config
	orders *orders
	worker *worker.Worker // of the site's own apps
	talk   *talk
	wake   chan struct{}

	mu     sync.Mutex
	guests map[string]*images.Sets // of the guests that run
}

// newRecovery also gives the worker and the conversation with the hub the orders that they share.
func newRecovery(cfg Config, w *worker.Worker, t *talk) *recovery {
	r := &recovery{cfg: cfg, worker: w, talk: t, wake: make(chan struct{}, 1)}
	changed := func() { pace.Poke(t.states.Changed) }
	r.orders = &orders{cfg: cfg, changed: func() { pace.Poke(r.wake) }, report: changed, revision: -1}
	r.orders.storage = report.NewStorage(cfg.forReport(), changed)
	r.orders.settings = &nodeSettings{cfg: cfg, boxes: t.boxes, changed: changed}
	w.Orders, t.orders = r.orders, r.orders
	return r
}

type task struct {
	order wire.Order
	stop  func()
}

func sameTask(a, b wire.Order) bool {
	return a.ID == b.ID && a.Action == b.Action && bytes.Equal(a.Ticket, b.Ticket)
}

func (r *recovery) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.orders.settings.run(ctx) })
	wg.Go(func() { r.orders.storage.ReplaceMissingBackups(ctx) })
	if !loop.Wait(ctx, r.worker.Begun()) {
		return
	}
	running := map[string]task{}
	for why := ""; ; {
		if now := r.orders.WhyStopped(); now != why {
			why = now
			r.worker.Wake()
		}
		wanted := r.orders.current().tasks()
		for site, t := range running {
			if order, ok := wanted[site]; !ok || !sameTask(order, t.order) || ctx.Err() != nil {
				t.stop()
				delete(running, site)
			}
		}
		if ctx.Err() != nil {
			return
		}
		for site, order := range wanted {
			if _, ok := running[site]; !ok {
				running[site] = r.start(ctx, site, order)
			}
		}
		loop.Wait(ctx, r.wake)
	}
}

func (r *recovery) start(ctx context.Context, site string, order wire.Order) task {
	ctx, cancel := context.WithCancel(ctx)
	log := r.cfg.Log.With("site", order.Site, "action", order.Action, "recovery", order.ID)
	log.Info("recovery order")
	var wg sync.WaitGroup
	wg.Go(func() {
		backoff := retry.Backoff{First: r.cfg.Pace.Retry, Max: 12 * r.cfg.Pace.Retry}
		for {
			err := r.carryOut(ctx, site, order)
			if err == nil || ctx.Err() != nil {
				return
			}
			pause := backoff.Next()
			log.Warn("recovery order not carried out", "err", err, "retry", pause)
			unsaved, _ := errors.AsType[unsavedError](err)
			r.orders.say(site, order, wire.OrderProgress{Failed: true, Text: message.Join(message.Shorten(err), remedy.Of(err)), Unsaved: unsaved})
			if len(unsaved) > 0 { // only another order helps, and each attempt downloads the backup's objects
				return
			}
			retry.Sleep(ctx, pause)
		}
	})
	return task{order, func() { cancel(); wg.Wait() }}
}

func (r *recovery) carryOut(ctx context.Context, site string, order wire.Order) (err error) {
	finished := r.orders.current().Finished[site]
	switch {
	case finished.ID == order.ID && finished.Action == order.Action:
		r.orders.say(site, order, finished)
	case order.Action == wire.ActionRun && site == own:
		return r.runOwn(ctx, order)
	case order.Action == wire.ActionRun:
		return r.runGuest(ctx, order)
	case order.Action == wire.ActionBackUp:
		err = r.backUp(ctx, site, order)
	case order.Action == wire.ActionRestore:
		err = r.restore(ctx, site, order)
	case order.Action == wire.ActionRemove && site != own:
		err = r.remove(ctx, order)
	case order.ID == "":
		err = r.closeRepository(ctx, site)
	}
	if err != nil {
		return err
	}
	return r.keepStopped(ctx, site)
}

// finish records and reports an order that must not be carried out again.
func (r *recovery) finish(ctx context.Context, site string, order wire.Order, restored *wire.Restored) error {
	p := wire.OrderProgress{ID: order.ID, Site: order.Site, Action: order.Action, Done: true, Restored: restored}
	err := r.orders.update(ctx, func(record recoveryRecord) recoveryRecord {
		record.Finished = withEntry(record.Finished, site, p)
		return record
	})
	if err == nil {
		r.orders.say(site, order, p)
	}
	return err
}

// stop returns when no pod of a site's apps is left.
func (r *recovery) stop(ctx context.Context, site string) error {
	for {
		stopped, err := transfer.Stop(ctx, r.worker.Cluster().Client, r.orders.current().scope(site))
		if stopped || err != nil {
			return err
		}
		if !retry.Sleep(ctx, r.cfg.Pace.Health/3) {
			return ctx.Err()
		}
	}
}

// keepStopped also covers the namespaces that appear later. It forgets a guest that has neither an order nor a namespace.
func (r *recovery) keepStopped(ctx context.Context, site string) error {
	for {
		if err := r.stop(ctx, site); err != nil {
			return err
		}
		if record := r.orders.current(); site != own && record.Orders[site].ID == "" {
			if left, err := record.scope(site).Namespaces(ctx, r.worker.Cluster().Client); err == nil && len(left) == 0 {
				return r.forget(ctx, site)
			}
		}
		if !retry.Sleep(ctx, r.cfg.Pace.Probe) {
			return nil
		}
	}
}

func (r *recovery) backUp(ctx context.Context, site string, order wire.Order) error {
	if r.cfg.Backups == nil {
		return errors.New("this site cannot make backups")
	}
	r.orders.say(site, order, wire.OrderProgress{Text: "stopping the apps"})
	if err := r.stop(ctx, site); err != nil {
		return err
	}
	r.orders.say(site, order, wire.OrderProgress{Text: "making the last backup"})
	if err := r.cfg.Backups.BackUpNow(ctx); err != nil {
		return fmt.Errorf("make the last backup: %w", err)
	}
	r.orders.storage.Poll(ctx)
	r.orders.say(site, order, wire.OrderProgress{Done: true})
	return nil
}

// runOwn lets the site's own apps run again, and reports on them while the hub waits for that.
func (r *recovery) runOwn(ctx context.Context, order wire.Order) error {
	err := r.resume(ctx, own)
	if err == nil {
		err = r.orders.update(ctx, func(record recoveryRecord) recoveryRecord {
			// An order to stop may have arrived since this task began.
			record.Stopped = record.Stopped && record.tasks()[own].Action != wire.ActionRun
			return record
		})
	}
	if err != nil || order.ID == "" {
		return err
	}
	r.watch(ctx, own, order, r.worker)
	return nil
}

func (r *recovery) resume(ctx context.Context, site string) error {
	c, scope := r.worker.Cluster().Client, r.orders.current().scope(site)
	if err := errors.Join(r.closeRepository(ctx, site), transfer.Resume(ctx, c, scope)); err != nil {
		return err
	}
	retry.Sleep(ctx, r.cfg.Pace.Health/2) // admission reads quotas from a cache
	return transfer.Wake(ctx, c, scope)
}

// watch reports on the apps of a worker until ctx ends.
func (r *recovery) watch(ctx context.Context, site string, order wire.Order, w *worker.Worker) {
	for pause := r.cfg.Pace.Health; retry.Sleep(ctx, pause); {
		p := w.Progress()
		if site == own && p.Done {
			r.backUpArrived(ctx, order)
			r.orders.say(site, order, p)
			return
		}
		if site != own {
			if err := transfer.Isolate(ctx, r.worker.Cluster().Client, r.orders.current().scope(site)); err != nil {
				p = wire.OrderProgress{Failed: true, Text: message.Shorten(err)}
			}
		}
		r.orders.say(site, order, p)
		if pause = r.cfg.Pace.Health; p.Done {
			pause = r.cfg.Pace.Mirror
		}
	}
}

// backUpArrived backs up data that has just come home. Until then the site's newest backup is of the data that it had
// before. A failure does not hold up the recovery: the schedule tries again, and the site reports the problem.
func (r *recovery) backUpArrived(ctx context.Context, order wire.Order) {
	if r.cfg.Backups == nil {
		return
	}
	status, err := r.cfg.Backups.Status(ctx)
	if err == nil && status.Interval > 0 {
		r.orders.say(own, order, wire.OrderProgress{Text: "the apps are healthy; making the first backup"})
		err = r.cfg.Backups.BackUpNow(ctx)
		r.orders.storage.Poll(ctx)
	}
	if err != nil && ctx.Err() == nil {
		r.cfg.Log.Warn("no backup was made after the recovery", "err", err)
	}
}

// Attachment returns the objects that a backup holds besides the volumes. It is a volume API Attacher.
func (a *Agent) Attachment(ctx context.Context) ([]byte, error) {
	record, _, err := readRecovery(ctx, a.cfg.KV)
	if err != nil {
		return nil, err
	}
	config := rest.CopyConfig(a.cfg.Kube)
	config.WarningHandlerWithContext = rest.NoWarnings{} // deprecated kinds are listed too
	c, err := cluster.Connect(config)
	if err != nil {
		return nil, err
	}
	kinds, err := discovery.NewDiscoveryClientForConfigAndClient(c.Config, c.HTTP)
	if err != nil {
		return nil, err
	}
	releases := map[string][]transfer.AppReleases{}
	releases[own], err = exportApps(ctx, c.Client, record.scope(own), a.cfg.KV, a.cfg.Identity)
	for site := range record.Guests {
		if err == nil {
			releases[site], err = exportApps(ctx, c.Client, record.scope(site), guestKV(a.cfg.KV, site), hostIdentity{a.cfg.Identity, site})
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read the apps' healthy releases: %w", err)
	}
	claims, err := report.ReadClaims(ctx, config)
	if err != nil {
		return nil, err
	}
	archive := transfer.Archive{Guests: slices.Sorted(maps.Keys(record.Guests)), Releases: releases, Expendable: claims.Expendable}
	return transfer.Export(ctx, c.Client, kinds, archive)
}

// recoveryNotes are for the status page of any server.
func recoveryNotes(ctx context.Context, kv KV) (notes []error) {
	record, _, _ := readRecovery(ctx, kv) // the worker reports a record that cannot be read
	for _, site := range slices.Sorted(maps.Keys(record.Guests)) {
		if order, ok := record.Orders[site]; ok {
			notes = append(notes, fmt.Errorf("%s, in the namespaces that end with %s", order.Reason, guest.Suffix(site)))
			continue
		}
		notes = append(notes, remedy.Wrap(fmt.Errorf("the apps of %s are stopped here, and their data is kept", site),
			"delete the namespaces that end with %s once that data is not needed", guest.Suffix(site)))
	}
	return notes
}

// problems are for the status page of the leader.
func (o *orders) problems() (all []error) {
	if why := o.WhyStopped(); why != "" {
		all = append(all, errors.New("this site's apps are "+why))
	}
	for _, p := range o.reported() {
		if p.Failed {
			all = append(all, fmt.Errorf("recovery of %s: %s", p.Site, p.Text))
		}
	}
	return all
}
