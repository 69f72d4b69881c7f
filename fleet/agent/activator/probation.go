package activator

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// rollBack takes suspects back and puts them back, as the judge says. No window, hold or other operation delays that.
func (a *Activator) rollBack(ctx context.Context) error {
	if a.cfg.Judge == nil || a.active == nil {
		return nil
	}
	back, err := a.cfg.Judge.Assess(ctx, depot.ByName(a.active), depot.ByName(a.depot.Assigned()))
	if err != nil || len(back) == 0 {
		return err
	}
	return a.replace(ctx, back)
}

// replace makes other releases of some apps active at once; nil removes an app.
func (a *Activator) replace(ctx context.Context, back map[string]*wire.App) error {
	running := *a.active
	running.Apps = slices.DeleteFunc(slices.Clone(running.Apps), func(app wire.App) bool {
		_, moves := back[app.Name]
		return moves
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
		return (has && app.Key() != failedKey) || (!has && failedKey != "")
	})
	for i := range changes {
		c := &changes[i]
		if a.cfg.Judge.Rejects(c.Name, c.key) {
			c.rejected, c.Harmless, c.Mark = true, false, wire.ActivateWithheld
			c.Bypassed = a.cfg.Judge.OutInVain(c.Name)
		}
	}
	return err
}

// beginProbation announces the changes that are about to be activated.
func (a *Activator) beginProbation(ctx context.Context, assigned *wire.Desired, changes []pendingChange, waits map[string]activation.Decision) error {
	if a.cfg.Judge == nil || len(changes) == len(waits) {
		return nil
	}
	var begun []probation.Change
	active, wanted := depot.ByName(a.active), depot.ByName(assigned)
	for _, c := range changes {
		if !waits[c.Name].Activate() || c.First || c.restored != nil { // the last two have no earlier state to return to
			continue
		}
		facts, arrived := a.facts(cmp.Or(c.wanted, c.running)), a.record.Arrivals[c.Name]
		p := probation.Change{
			App: c.Name, Progress: facts.progress, Push: facts.team + "@" + arrived.push(), Undo: arrived.Undo,
			Costly: facts.upgrades || a.facts(c.running).rollbackHooks, Guard: facts.guard, Returns: c.reverts,
		}
		if running, runs := active[c.Name]; runs {
			p.Before = a.effective(ctx, running)
		}
		if c.New && facts.upgrades { // deleting the first ClusterVersion would bring no version back
			p.Progress.Hold = true
		}
		if c.Removal {
			p.Progress.Hold = false // a removal migrates no data
		} else {
			p.After = new(wanted[c.Name])
		}
		if team.Revokes(a.facts(c.running).grants, a.facts(c.wanted).grants) { // a person's decision, which stands
			p.Progress.Hold = true
		}
		begun = append(begun, p)
	}
	if len(begun) == 0 {
		return nil
	}
	return a.cfg.Judge.Begin(ctx, begun)
}

// effective returns the release that runs for an active app, which differs if the app has rolled back by itself.
func (a *Activator) effective(ctx context.Context, active wire.App) *wire.App {
	if t, err := records.ReadTrial(ctx, a.depot.KV, active.Name); err == nil {
		active, _ = t.Effective(active, active.Key())
	}
	return &active
}
