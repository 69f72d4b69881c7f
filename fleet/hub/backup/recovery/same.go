package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// What makes a recovered site the same site: the settings of its nodes, the releases that it had rolled back, and that it
// trades.

// rememberSettings keeps what a site reports of its servers' settings.
func (s *Service) rememberSettings(ctx context.Context, name string, reported *wire.NodeSettings) error {
	settings := (*api.SiteNodeSettings)(reported)
	return s.cfg.Sites.Modify(ctx, name, func(row *api.Site) (bool, error) {
		changed := !reflect.DeepEqual(row.Status.NodeSettings, settings)
		row.Status.NodeSettings = settings
		return changed, nil
	})
}

// rolledBack lists the assigned releases that have failed at a site. Its backup may be older than the failure.
func (s *Service) rolledBack(ctx context.Context, name string) (failed []wire.RolledBack, err error) {
	d, err := s.cfg.Sites.Desired(ctx, name)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	row, rowErr := s.cfg.Sites.Get(ctx, name)
	states, err := s.cfg.Sites.Apps(ctx, name)
	if err = errors.Join(err, rowErr); err != nil {
		return nil, err
	}
	for _, st := range states {
		i := slices.IndexFunc(d.Apps, func(a wire.App) bool { return a.Name == st.Name && a.Bundle == st.Wanted })
		behind := st.Bundle != "" && st.Bundle != st.Wanted
		// Where only variables differ, the failure is of the assigned values only if the site has received those.
		ofValues := st.State == wire.StateRolledBack && row.Status.Generation == d.Generation
		if i >= 0 && (ofValues || (behind && (st.State == wire.StateRolledBack || st.State == wire.StateDegraded))) {
			failed = append(failed, wire.RolledBack{App: st.Name, Key: d.Apps[i].Key(), Reason: statustext.Parse(st.Text).Reason})
		}
	}
	return failed[:min(len(failed), wire.MaxRolledBack)], nil
}

// differences says how the new nodes differ from the old ones. The address may come with the apps, so it counts only
// once those run.
func differences(old *api.SiteNodeSettings, target site, appsRun bool) (warnings []string) {
	now := target.settings
	if old == nil || now == nil {
		return nil
	}
	if target.capability < wire.OldestCapability {
		return []string{"the new nodes have an older atoll, which may not report all settings: compare them with the old ones by hand"}
	}
	if appsRun && old.VirtualIP != "" && now.VirtualIP != old.VirtualIP {
		warnings = append(warnings, fmt.Sprintf("the virtual IP was %s and is now %s, so clients of the old address cannot connect; "+
			"to get it back, set spec.virtualIP in the site's SiteSettings", old.VirtualIP, cmp.Or(now.VirtualIP, "not set")))
	}
	for _, name := range wire.ReportedFlags() {
		was, is, level := old.Flags[name], now.Flags[name], wire.FlagCapability(name)
		unreported := level > wire.CapabilityTrade && was == "" // the old servers may have had an older atoll
		if was != is && name != "vip" && !unreported {
			warnings = append(warnings, fmt.Sprintf("%s was %s on the old servers and is %s on the new ones", name, cmp.Or(was, "not set"), cmp.Or(is, "not set")))
		}
	}
	for _, name := range old.Unclear {
		if old.Flags[name]+now.Flags[name] == "" && !slices.Contains(now.Unclear, name) &&
			wire.FlagCapability(name) == wire.CapabilityVerdict {
			warnings = append(warnings, name+" was set on the old servers and is not set on the new ones")
		}
	}
	return warnings
}

// verdictLag is the time that a site needs to run its checks against apps that have just become healthy, and to report.
const verdictLag = 6 * time.Second

// conclude ends a recovery whose apps are healthy, once the target trades. A guest has no verdict of its own.
func (r *record) conclude(target site, now time.Time) {
	if r.Phase != hubapi.Starting || r.Healthy.IsZero() {
		return
	}
	r.warn(target, true)
	t := target.trade
	switch {
	case r.To != r.Site || t == nil:
		r.enter(hubapi.Done)
	case now.Sub(r.Healthy) < verdictLag:
		r.Text, r.Failing = "the apps are healthy; waiting for the trade checks", false
	case t.Trades(), t.Current() && t.Cause == wire.CauseNoApps:
		r.Trade = t
		r.enter(hubapi.Done)
	default:
		r.Text, r.Failing = "the apps are healthy, but the verdict is "+t.State.Words(), t.State == wire.CannotTrade
		if t.Current() && t.Text != "" {
			r.Text += ": " + strings.TrimSuffix(t.Text+"; "+t.Remedy, "; ")
		}
	}
}

// restoredApps returns the releases that a site's recoveries have brought from backups, as far as the hub serves images.
func restoredApps(ctx context.Context, rows *sites.Store, names []string, target string) (apps []wire.App, err error) {
	for _, name := range names {
		r, err := read[record](ctx, store{rows}, kindActive, name)
		if err != nil {
			return nil, err
		}
		if r != nil && r.To == target && r.Restored != nil {
			for _, bundle := range r.Restored.Bundles {
				apps = append(apps, wire.App{Name: bundle.Short(), Bundle: bundle})
			}
		}
	}
	return apps, nil
}
