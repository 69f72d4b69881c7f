package activator

import (
	"context"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/agent/internal/depot"
	"github.com/atollhq/atoll/fleet/agent/internal/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/agent/activation"
)

// rollBack takes back the changes that have stopped the trade. No window, hold or other operation delays that.
func (a *Activator) rollBack(ctx context.Context) error {
	if a.cfg.Judge == nil || a.active == nil {
		return nil
	}
	back, err := a.cfg.Judge.Assess(ctx, depot.ByName(a.active))
	if err != nil || len(back) == 0 {
		return err
	}
	running := *a.active
	running.Apps = slices.DeleteFunc(slices.Clone(running.Apps), func(app wire.App) bool {
		_, failed := back[app.Name]
		return failed
	})
	for _, before := range back {
		if before != nil {
			app := *before
			app.Activation = wire.ActivateNow // the steps of an upgrade ask for the window themselves
			running.Apps = append(running.Apps, app)
		}
	}
	slices.SortFunc(running.Apps, func(a, b wire.App) int { return strings.Compare(a.Name, b.Name) })
	env, err := a.depot.AssignedEnvelope()
	if err != nil {
		return err
	}
	if err := a.depot.AcceptPart(ctx, env, a.depot.Assigned(), &running); err != nil {
		a.settled = false // the write may have arrived all the same
		return err
	}
	a.notify()
	return nil
}

// withholdRejected marks the changes that were rolled back, until a correction is ready to be activated.
func (a *Activator) withholdRejected(ctx context.Context, assigned *wire.Desired, changes []pendingChange) error {
	if a.cfg.Judge == nil || assigned == nil {
		return nil
	}
	err := a.cfg.Judge.Retry(ctx, func(name, failedKey string) bool {
		if i := slices.IndexFunc(changes, func(c pendingChange) bool { return c.Name == name }); i >= 0 {
			return changes[i].key != failedKey && changes[i].Staged
		}
		app, has := depot.ByName(assigned)[name]
		return has && app.Key() != failedKey || !has && failedKey != ""
	})
	mayReopen := a.active != nil && a.cfg.Judge.MayReopen()
	for i := range changes {
		c := &changes[i]
		if c.Reopening = mayReopen && !c.returns; a.cfg.Judge.Rejects(c.Name, c.key) {
			c.rejected, c.Harmless, c.Mark = true, false, wire.ActivateWithheld
		}
	}
	return err
}

// beginProbation records the changes that are about to be activated.
func (a *Activator) beginProbation(ctx context.Context, changes []pendingChange, waits map[string]activation.Decision) error {
	if a.cfg.Judge == nil || len(changes) == len(waits) {
		return nil
	}
	var begun []records.Probation
	partial, active := false, depot.ByName(a.active)
	for _, c := range changes {
		if d, waiting := waits[c.Name]; waiting {
			partial = partial || !c.rejected && (d.Reason == wire.WaitStaging || d.Reason == wire.WaitDependency)
			continue
		}
		if c.First || c.restored != nil { // the site has no earlier state to return to
			continue
		}
		p := records.Probation{App: c.Name, Key: c.key, Bundle: c.wanted, Progress: a.facts(c.wanted).progress}
		if running, runs := active[c.Name]; runs {
			p.Before = a.effective(ctx, running)
		}
		if c.New && a.facts(c.wanted).upgrades { // deleting the first ClusterVersion would bring no version back
			p.Progress.Hold = true
		}
		if c.Removal {
			p.Progress = a.facts(c.running).progress
			p.Progress.Hold = false // a removal migrates no data
		}
		begun = append(begun, p)
	}
	if len(begun) == 0 {
		return nil
	}
	return a.cfg.Judge.Begin(ctx, begun, partial)
}

// effective returns the release that runs for an active app, which differs if the app has rolled back by itself.
func (a *Activator) effective(ctx context.Context, active wire.App) *wire.App {
	if t, err := records.ReadTrial(ctx, a.depot.KV, active.Name); err == nil {
		active, _ = t.Effective(active, active.Key())
	}
	return &active
}
