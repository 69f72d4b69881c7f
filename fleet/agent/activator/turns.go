package activator

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/operation"
)

// plan is activation.Plan with the site's other operations taken into account. Apps wait for one another only before
// their activation, and only for apps that are activated, so no two can wait for each other.
func (a *Activator) plan(ctx context.Context, site activation.Site, changes []pendingChange) map[string]activation.Decision {
	if len(changes) == 0 {
		return nil
	}
	f := a.onTrial(ctx)
	decide := func() map[string]activation.Decision {
		release, upgrade := a.releases.Wait(ctx, operation.Release, f), a.upgrades.Wait(ctx, operation.Upgrade, f)
		apps := plannedApps(changes)
		for i, c := range changes {
			switch st, _ := a.states.Of(c.Name); {
			case st.State == wire.StateDegraded, st.State == wire.StateFailed: // a fix
			case c.returns: // an undo, which the hub marks only for a site with windows
			case a.facts(c.wanted).upgrades, a.facts(c.running).upgrades:
				apps[i].Turn = upgrade
			default:
				apps[i].Turn = release
			}
		}
		return activation.Plan(site, apps, a.healthy)
	}
	waits := decide()
	for _, c := range changes { // the upgrade goes first, since a release may need the new version
		depends := slices.ContainsFunc(changes, func(on pendingChange) bool { return slices.Contains(c.DependsOn, on.Name) })
		if a.facts(c.wanted).upgrades && waits[c.Name].Activate() && !depends {
			f[operation.Upgrade] = upgrading(c.Name)
			return decide()
		}
	}
	return waits
}

func upgrading(app string) string { return "the upgrade in app " + app + " is under way" }

// onTrial returns the releases and the upgrade that are activated, and have neither passed nor finished a rollback.
func (a *Activator) onTrial(ctx context.Context) operation.Facts {
	f := operation.Facts{}
	if a.active == nil || a.cfg.Operations == nil {
		return f
	}
	add := func(app string, bundle wire.Digest) {
		if a.facts(bundle).upgrades {
			f[operation.Upgrade] = upgrading(app)
		} else { // of several apps always the same one, since each new text is a report
			f[operation.Release] = max(f[operation.Release], "the release of app "+app+" is under way")
		}
	}
	for _, app := range a.active.Apps {
		if a.applying(ctx, app) {
			add(app.Name, app.Bundle)
		}
	}
	if a.cfg.Judge != nil {
		for app, p := range a.cfg.Judge.Statuses() {
			undecided := (p.Failure == "" || p.Tentative) && !p.Unexplained // a repair must not wait out hours of searching
			if st, _ := a.states.Of(app); undecided && st.State != wire.StateWaiting && st.State != wire.StateFailed {
				add(app, p.Wanted)
			}
		}
	}
	return f
}

// applying tells an app that is progressing towards a release from one whose pods another operation has moved.
func (a *Activator) applying(ctx context.Context, app wire.App) bool {
	if st, known := a.states.Of(app.Name); known && st.State != wire.StatePending && st.State != wire.StateProgressing {
		return false
	}
	t, err := records.ReadTrial(ctx, a.depot.KV, app.Name)
	if err == nil && t.Bad == app.Key() { // the record does not say whether the rollback has ended
		return a.cfg.Operations.Turn().Node == ""
	}
	return err != nil || records.KeyOf(t.Good) != app.Key()
}

// Releasing describes an app that is on trial, or returns "". With due, an app that is about to be activated counts
// too. That includes one whose window has opened since the last review.
func (a *Activator) Releasing(ctx context.Context, due bool) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if f := a.onTrial(ctx); len(f) > 0 || !due {
		return cmp.Or(f[operation.Upgrade], f[operation.Release])
	}
	if a.waits == nil {
		return "the new leader has yet to review the site's releases"
	}
	for _, name := range slices.Sorted(maps.Keys(a.waits)) {
		switch wait := a.waits[name].Wait; wait.Reason {
		case wire.WaitWindow, wire.WaitFreeze:
			if a.calendar.schedule.SelectsApps() && (wait.Until.IsZero() || wait.Until.After(a.cfg.Now())) {
				continue // the app's own rules keep it waiting, even if the other operation's window is open
			}
			fallthrough
		case wire.WaitTurn, wire.WaitQueued, wire.WaitHold:
			return "a release of app " + name + " is staged"
		}
	}
	return ""
}

func isClusterVersion(object map[string]any) bool {
	return object["kind"] == "ClusterVersion" && object["apiVersion"] == "atoll.dev/v1"
}
