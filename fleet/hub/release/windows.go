package release

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/rulecheck"
	"github.com/atollhq/atoll/internal/remedy"
)

// windowsWith returns the fleet's windows as they are once a commit is released.
func (p *Publisher) windowsWith(ctx context.Context, fleet *repo.Fleet) (*schedule.Set, error) {
	stored, err := p.cfg.Rollouts.Windows(ctx)
	stored = slices.DeleteFunc(stored, func(w api.Window) bool { return isDeclared(&w) || findWindow(fleet.Windows, w.Name) != nil })
	return schedule.NewSet(append(stored, fleet.Windows...)), err
}

// checkWindows refuses declared windows that clash with those created in the API, and lists the changes to out.
func (p *Publisher) checkWindows(ctx context.Context, fleet *repo.Fleet, out io.Writer) error {
	stored, err := p.cfg.Rollouts.Windows(ctx)
	if err != nil {
		return err
	}
	total := len(fleet.Windows)
	for i := range stored {
		switch w := &stored[i]; {
		case !isDeclared(w) && findWindow(fleet.Windows, w.Name) != nil:
			return remedy.Wrap(fmt.Errorf("%s declares %s, and the hub's API has a Window of that name", repo.FleetFile, w.Name),
				"choose another name, push, and then: kubectl delete window %s", w.Name)
		case !isDeclared(w):
			total++
		case findWindow(fleet.Windows, w.Name) == nil:
			fmt.Fprintf(out, "%s %s is removed, at once\n", w.Spec.Kind, w.Name)
		}
	}
	if total > wire.MaxWindows {
		return remedy.Wrap(fmt.Errorf("the fleet would have %d windows and freezes, more than %d", total, wire.MaxWindows),
			"remove those that have ended: atoll fleet window list")
	}
	places := sync.OnceValue(func() []rulecheck.Site { return p.places(fleet) })
	for i := range fleet.Windows {
		w := &fleet.Windows[i]
		switch old := findWindow(stored, w.Name); {
		case old == nil:
			fmt.Fprintf(out, "%s %s is added, at once\n", w.Spec.Kind, w.Name)
		case !objects.SameJSON(old.Spec, w.Spec):
			fmt.Fprintf(out, "%s %s is changed, at once\n", w.Spec.Kind, w.Name)
		}
		for _, text := range rulecheck.Window(w, places(), time.Now()) {
			fmt.Fprintf(out, "warning: %s\n", text)
		}
	}
	if total > 0 {
		all := append(slices.DeleteFunc(stored, func(w api.Window) bool { return isDeclared(&w) }), fleet.Windows...)
		warnings := rulecheck.AlwaysFrozen(all, places(), time.Now())
		for i := range all {
			warnings = append(warnings, rulecheck.Apps(&all[i], fleet, true)...)
		}
		for _, text := range warnings {
			fmt.Fprintf(out, "warning: %s\n", text)
		}
	}
	return nil
}

// places returns the sites as they are once a commit is released.
func (p *Publisher) places(fleet *repo.Fleet) (places []rulecheck.Site) {
	declared := map[string]bool{}
	for _, s := range slices.Concat(fleet.Sites, fleet.OtherSites) {
		declared[s.Name] = true
		places = append(places, rulecheck.Site{Name: s.Name, Labels: s.Labels, TimeZone: s.TimeZone})
	}
	all, _ := p.cfg.Sites.AllRemembered()
	for _, s := range all {
		if !declared[s.Name] {
			places = append(places, rulecheck.Site{Name: s.Name, Labels: s.Labels, TimeZone: s.Spec.TimeZone})
		}
	}
	return places
}

func isDeclared(w *api.Window) bool { return w.Labels[api.LabelDeclared] != "" }

func findWindow(windows []api.Window, name string) *api.Window {
	if i := slices.IndexFunc(windows, func(w api.Window) bool { return w.Name == name }); i >= 0 {
		return &windows[i]
	}
	return nil
}
