// Package hostupdate moves HostUpdate objects through their waves, on the hub's leader.
//
// Package rollout decides which sites go next. The order is written to a Site's status, from where any replica passes
// it to the site (package hostorder). A site belongs to the newest update that selects it.
package hostupdate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/controller"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	minPause     = 200 * time.Millisecond // each status that is written wakes the controller
	busyEvery    = time.Second            // while some site has an order
	waitingEvery = 10 * time.Second       // for windows, bake times and sites that are away
	writesAtOnce = 64                     // which share transactions
)

// Controller reconciles all host updates together. It is idle while none is unfinished.
type Controller struct {
	Objects *objects.Client
	Sites   *sites.Store
	Catalog *catalog.Catalog
	Log     *slog.Logger

	members map[string]*membership // by ID; nil while the rows have to be read
}

type client = *controller.Controller[*api.HostUpdate, *api.HostUpdateList]

// Run works until ctx ends.
func (c *Controller) Run(ctx context.Context, ready func()) error {
	ctl, err := controller.New[*api.HostUpdate, *api.HostUpdateList](c.Objects.Config(), c.Log)
	if err != nil {
		return err
	}
	c.members = nil
	wake := make(chan struct{}, 1)
	return ctl.Run(ctx, func(context.Context, string, *api.HostUpdate) error { loop.Wake(wake); return nil }, func() error {
		ready()
		for {
			again, err := c.reconcile(ctx, ctl)
			if err != nil {
				c.members, again = nil, waitingEvery
				if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) && ctx.Err() == nil {
					c.Log.Warn("host updates are not reconciled", "err", err)
				}
			}
			var timer <-chan time.Time
			if again > 0 {
				timer = time.After(again)
			}
			if !retry.Sleep(ctx, minPause) || !loop.WaitUntil(ctx, wake, timer) {
				return nil
			}
		}
	})
}

// reconcile returns when it is needed again, or 0. It reads no cache, which could hide a hold.
func (c *Controller) reconcile(ctx context.Context, ctl client) (again time.Duration, err error) {
	updates, err := kinds.List[api.HostUpdate](ctx, c.Objects, metav1.ListOptions{})
	if err := errors.Join(err, c.load(ctx)); err != nil || len(updates)+len(c.members) == 0 {
		return 0, err
	}
	windows, windowsErr := kinds.List[api.Window](ctx, c.Objects, metav1.ListOptions{})
	all, err := c.Sites.Current(ctx, nil)
	if err := errors.Join(err, windowsErr); err != nil {
		return 0, err
	}
	f := &fleetView{sites: map[string]*api.Site{}, windows: schedule.NewSet(windows), Openings: schedule.Openings{Now: time.Now()}}
	for _, site := range all {
		f.sites[site.Name] = site
	}
	slices.SortStableFunc(updates, func(a, b api.HostUpdate) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })
	orders := map[string]*api.HostUpdate{} // by site
	for i := range updates {
		u := &updates[i]
		d, err := c.decide(ctx, u, all, f)
		if err == nil {
			err = c.write(ctl, u, d)
		}
		if err != nil {
			return 0, fmt.Errorf("host update %s: %w", u.Name, err)
		}
		for _, site := range d.ordered {
			orders[site] = u
		}
		if m := c.members[string(u.UID)]; m == nil || (d.status.Rollout.State != api.RolloutDone && !u.Spec.Hold) || f.unfinished(m) {
			again = waitingEvery
		}
	}
	if len(orders) > 0 {
		again = busyEvery
	}
	if err := c.assign(ctx, all, orders); err != nil {
		return 0, err
	}
	return again, c.forget(ctx, updates)
}

func (c *Controller) decide(ctx context.Context, u *api.HostUpdate, all []*api.Site, f *fleetView) (d decision, err error) {
	if m := c.members[string(u.UID)]; m != nil {
		return plan(u, m, f), nil
	}
	m, problem := c.choose(ctx, u, all)
	if problem == nil {
		return plan(u, m, f), c.add(ctx, m, u.Name, f.sites)
	}
	d.status.Rollout = api.RolloutStatus{State: api.RolloutWaiting, Message: problem.Error()} // the other updates go on
	return d, nil
}

// write stores the hold before the status: a halted update without a hold counts as resumed.
func (c *Controller) write(ctl client, u *api.HostUpdate, d decision) (err error) {
	if d.halt {
		u.Spec.Hold = true
		if u, err = ctl.Update(u); err != nil {
			return err
		}
		c.Log.Warn("host update halted", "update", u.Name, "why", d.status.Rollout.Message)
	}
	if !objects.SameJSON(u.Status, d.status) {
		u.Status = d.status
		_, err = ctl.UpdateStatus(u)
	}
	return err
}

// assign gives these orders, and withdraws all others.
func (c *Controller) assign(ctx context.Context, all []*api.Site, orders map[string]*api.HostUpdate) error {
	var writes errgroup.Group
	writes.SetLimit(writesAtOnce)
	for _, site := range all {
		u, has := orders[site.Name], hostorder.Order(site.Status.HostUpdate)
		if (u == nil && has == nil) || (u != nil && has != nil && has.ID == string(u.UID)) {
			continue
		}
		writes.Go(func() error {
			return c.Sites.Modify(ctx, site.Name, func(site *api.Site) (bool, error) {
				setOrder(&site.Status, u, time.Now())
				return true, nil
			})
		})
	}
	return writes.Wait()
}

// setOrder withdraws the site's order if u is nil.
func setOrder(st *api.SiteStatus, u *api.HostUpdate, now time.Time) {
	if u == nil {
		if st.HostUpdate != nil {
			st.HostUpdate.Withdrawn = true
		}
		return
	}
	if st.HostUpdate == nil || st.HostUpdate.ID != string(u.UID) {
		st.HostUpdate = &api.SiteHostUpdate{Name: u.Name, ID: string(u.UID), AllowDowntime: u.Spec.AllowDowntime}
	}
	st.HostUpdate.Withdrawn, st.HostUpdate.Since = false, &metav1.Time{Time: now.UTC().Truncate(time.Second)}
}
