package rolloutctl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// reconcile refreshes the changed sites and advances each active rollout. It returns when to reconcile again if nothing
// happens; zero means never.
func (c *Controller) reconcile(ctx context.Context) (next time.Time, err error) {
	c.dirtyMu.Lock()
	dirty, reload, stepAll := c.dirty, c.reload, c.stepAll
	c.dirty, c.reload, c.stepAll = map[string]bool{}, false, false
	c.dirtyMu.Unlock()
	defer func() {
		if err != nil { // keep the work for the retry
			c.dirtyMu.Lock()
			maps.Copy(c.dirty, dirty)
			c.reload = c.reload || reload
			c.dirtyMu.Unlock()
		}
	}()
	if stepAll {
		clear(c.due)
	}
	switch {
	case reload:
		err = c.load(ctx)
	case len(dirty) > 0:
		err = c.observe(ctx, dirty)
	}
	if err != nil {
		return next, err
	}
	var errs []error
	for i, r := range c.ledger.InStepOrder {
		if c.due[i].After(time.Now()) && !r.Queued() {
			continue
		}
		c.due[i] = time.Now().Add(resyncEvery)
		at, err := c.step(ctx, i)
		errs = append(errs, err)
		switch {
		case c.outdated:
			return next, errors.Join(errs...)
		case err != nil:
			c.due[i] = time.Time{}
		case !c.due[i].IsZero():
			c.due[i] = assignment.Earlier(c.due[i], at)
		}
	}
	for _, at := range c.due {
		next = assignment.Earlier(next, cmp.Or(at, time.Now()))
	}
	errs = append(errs, c.writeTerms(ctx))
	if names := c.sites.TakeUnassigned(c.ledger); len(names) > 0 {
		c.cfg.Unassigned(names...)
	}
	return next, errors.Join(errs...)
}

// load reads all rollouts and sites, and tidies up the rollouts of older releases. Tidying that fails is left for the
// next load.
func (c *Controller) load(ctx context.Context) error {
	ledger, err := c.cfg.Store.Ledger(ctx, c.cfg.Catalog.Before)
	if err != nil {
		return err
	}
	// A commit's windows are created before its rollouts. Reading them in the other order could pair a rollout with old
	// windows.
	windows, err := c.cfg.Store.Windows(ctx)
	if err != nil {
		return err
	}
	ledger.Windows, ledger.UpgradeApps = schedule.NewSet(windows), c.ledger.UpgradeApps
	if ledger.Newest() != c.ledger.Newest() {
		if ledger.UpgradeApps, err = c.cfg.Catalog.UpgradeApps(ctx, ledger.Newest()); err != nil {
			return err
		}
	}
	for _, r := range ledger.Active {
		if known := c.ledger.Find(r.Name); known != nil && known.Wave != nil && known.Restarted() == r.Restarted() && r.Status.State != "" {
			r.Members, r.Wave, r.Changed, r.KnownFailures = known.Members, known.Wave, known.Changed, known.KnownFailures
			continue
		}
		if err := c.cfg.Store.LoadMembers(ctx, r); err != nil {
			return err
		}
	}
	// step audits an override when it differs from the ledger's. The ledger is about to be replaced, so that difference
	// is audited here.
	for _, known := range c.ledger.Active {
		if stored := ledger.Find(known.Name); stored != nil {
			c.auditOverride(known, stored)
		}
	}
	err = c.steerSiteEdits(ctx, ledger)
	if err != nil {
		return err
	}
	superseded := ledger.Supersede(time.Now())
	deferred := false // Reassign may have put off edits that it would now apply
	c.update(func() {
		deferred = c.askedEarly
		c.ledger, c.askedEarly = ledger, false
	})
	if deferred {
		c.cfg.Unassigned()
	}
	c.due, c.outdated, c.failures = make([]time.Time, len(ledger.Active)), false, map[string]*failureRecord{}
	maps.DeleteFunc(c.written, func(name string, _ writtenStatus) bool { return ledger.Find(name) == nil })
	for _, r := range superseded {
		if err := c.cfg.Store.WriteStatus(ctx, r.Name, r.APIStatus()); err != nil && ctx.Err() == nil {
			c.cfg.Log.Warn("a rollout is not noted as superseded", "rollout", r.Name, "err", err)
		}
	}
	for _, r := range ledger.Expired() {
		if err := c.cfg.Store.Delete(ctx, r); err != nil {
			c.cfg.Log.Debug("an old rollout stays for now", "rollout", r.Name, "err", err)
			break
		}
	}
	return c.observe(ctx, nil)
}

func (c *Controller) auditOverride(known, stored *assignment.Rollout) {
	if stored.Spec.Override != known.Spec.Override {
		c.cfg.Audit("rollout.override", stored.SteeredBy,
			"rollout", known.Name, "override", stored.Spec.Override, "reason", stored.Spec.Reason)
	}
}

// observe reads the named sites again (nil: all).
func (c *Controller) observe(ctx context.Context, names map[string]bool) error {
	observed := assignment.Sites{}
	if err := c.cfg.Sites.VisitSeats(ctx, names, func(s *sites.Seat) { observed[s.Site] = c.ledger.Observe(s) }); err != nil {
		return fmt.Errorf("read the sites: %w", err)
	}
	if names == nil {
		c.sites = observed
		clear(c.due)
		return nil
	}
	for name := range names {
		before, now := c.sites[name], observed[name]
		for i, r := range c.ledger.Active {
			if !c.due[i].IsZero() && before != now && now.Affects(before, r, i) {
				c.due[i] = time.Time{}
			}
		}
		delete(c.sites, name)
	}
	maps.Copy(c.sites, observed)
	return nil
}

// step advances one active rollout. It writes the hold, then the status, then assignments, so that a crash between any
// two leaves a safe state.
func (c *Controller) step(ctx context.Context, i int) (next time.Time, err error) {
	r := c.ledger.Active[i]
	stored, err := c.cfg.Store.Get(ctx, r.Name)
	if err != nil || stored == nil { // a deletion triggers a reload
		return next, err
	}
	if stored.Restarted() != r.Restarted() {
		c.outdated = true
		c.Reload()
		return next, nil
	}
	c.auditOverride(r, stored)
	retargeted := false
	c.update(func() { retargeted = c.ledger.Steer(r, stored) })
	if retargeted {
		if err := c.observe(ctx, nil); err != nil {
			return next, err
		}
	}
	now := time.Now()
	step := c.sites.Decide(c.ledger, i, now)
	c.update(func() { c.decisions.add(time.Since(now)) })
	if step.Start != nil {
		return now, c.start(ctx, r, step.Start)
	}
	if step.Lift {
		return now, c.cfg.Store.Lift(ctx, stored)
	}
	if step.Hold {
		if err := c.cfg.Store.Hold(ctx, r.Name, step.Status.Message); err != nil {
			return next, err
		}
		c.update(func() { r.Spec.Hold, r.Policy.Hold, r.Spec.Reason, r.SteeredBy = true, true, step.Status.Message, "" })
	}
	// Failures are stored before the status, so that a user who sees a halt finds its cause.
	if err := c.recordFailures(ctx, i, step.Failed); err != nil && ctx.Err() == nil {
		c.cfg.Log.Warn("failures of a rollout not recorded", "rollout", r.Name, "err", err)
	}
	if c.cfg.Regions != nil {
		if err := c.cfg.Regions.Extend(ctx, r, &step); err != nil {
			return next, err
		}
	}
	state, transition := step.Status.State, step.Status.State != r.Status.State
	c.update(func() { r.Record(step) })
	if transition {
		c.cfg.Audit("rollout."+strings.ToLower(string(state)), "",
			"rollout", r.Name, "release", r.Spec.Release, "message", r.Status.Message, "by", r.SteeredBy, "reason", r.Spec.Reason)
		c.cfg.Log.Info("rollout", "rollout", r.Name, "state", state, "message", r.Status.Message)
	}
	postponedUntil, err := c.writeStatus(ctx, r, transition)
	if err != nil {
		return next, err
	}
	if step.More {
		c.backlog = c.backlog || len(step.Assign)+len(step.Queue) >= assignment.MaxInFlight*3/4
	}
	if step.More || transition || len(step.Assign)+len(step.Queue) > 0 {
		step.Next = now
	}
	err = errors.Join(c.revertUnaccepted(ctx, r, step.Revert), c.sendRetries(ctx, r, step.Retry),
		c.assign(ctx, r, step.Assign, c.ledger.Advance), c.assign(ctx, r, step.Queue, c.ledger.Queue))
	if step.Hold { // the terms of sites that have not activated the release are stale now
		err = errors.Join(err, c.observe(ctx, nil))
	}
	return assignment.Earlier(step.Next, postponedUntil), err
}

// minStatusInterval separates two status writes that are not state transitions.
const minStatusInterval = time.Second

type writtenStatus struct {
	json []byte
	at   time.Time
}

// writeStatus stores a rollout's status if it has changed. If it postpones the write, it returns until when.
func (c *Controller) writeStatus(ctx context.Context, r *assignment.Rollout, urgent bool) (postponedUntil time.Time, err error) {
	status, last := r.APIStatus(), c.written[r.Name]
	status.Message = c.withLackingImages(status.Message, r.Spec.Release, r.Team)
	if c.cfg.Regions != nil {
		c.cfg.Regions.AddWaves(r.Name, &status)
	}
	encoded, err := json.Marshal(status)
	if err != nil || bytes.Equal(encoded, last.json) {
		return time.Time{}, err
	}
	if !urgent && time.Since(last.at) < minStatusInterval {
		return time.Now().Add(minStatusInterval), nil
	}
	if err := c.cfg.Store.WriteStatus(ctx, r.Name, status); err != nil {
		return time.Time{}, err
	}
	c.written[r.Name] = writtenStatus{encoded, time.Now()}
	return time.Time{}, nil
}
