package render

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// HookRun is a hook that a commit makes sites run.
type HookRun struct {
	Event  wire.HookEvent `json:"event"`
	Object string         `json:"object"`
	Sites  int            `json:"sites"`
}

func (c *comparison) noteNewValues(a AppAt) {
	if c.revalued == nil {
		c.revalued = map[string]map[wire.Digest]int{}
	}
	if c.revalued[a.App] == nil {
		c.revalued[a.App] = map[wire.Digest]int{}
	}
	c.revalued[a.App][a.Digest]++
}

// addLifecycle adds the hooks that run to an app's plan. New values of variables are an upgrade too.
func (c *comparison) addLifecycle(p *AppPlan) {
	steps := slices.SortedFunc(maps.Keys(c.changes[p.Name]), func(a, b [2]wire.Digest) int { return slices.Compare(a[:], b[:]) })
	for _, step := range steps {
		sites := c.changes[p.Name][step]
		if step[0] == step[1] {
			sites = c.revalued[p.Name][step[0]]
		}
		if sites == 0 {
			continue
		}
		from, to := lifecycleOf(c.old(step[0])), lifecycleOf(c.old(step[1]))
		if from == nil && step[0] != "" { // the hub no longer has the bundle
			from = &lifecycle{}
		}
		p.Hooks = addHookRuns(p.Hooks, from, to, sites)
		p.AtSite = p.AtSite || (to != nil && to.Chart != nil)
	}
}

// lifecycle is the part of a bundle that says which hooks run. Decoding it skips the objects, which may be megabytes.
type lifecycle struct {
	Hooks    []wire.Hook
	Guards   wire.Guards
	Progress wire.Progress
	Chart    *struct{}
}

func lifecycleOf(bundle []byte) *lifecycle {
	var l lifecycle
	if json.Unmarshal(bundle, &l) != nil {
		return nil
	}
	return &l
}

// addHookRuns lists the hooks of sites that go from one bundle to another, either of which may be nil. Rollback hooks are
// those of the release that a site would go back to, as in Helm.
func addHookRuns(runs []HookRun, from, to *lifecycle, sites int) []HookRun {
	add := func(b *lifecycle, events ...wire.HookEvent) {
		for _, event := range events {
			for _, h := range wire.HooksAt(b.Hooks, event) {
				o := &object{data: h.Object}
				name := o.id().String() + textAt(h.Object, "metadata", "generateName")
				i := slices.IndexFunc(runs, func(r HookRun) bool { return r.Event == event && r.Object == name })
				if i < 0 {
					i, runs = len(runs), append(runs, HookRun{Event: event, Object: name})
				}
				runs[i].Sites += sites
			}
		}
	}
	switch {
	case from == nil && to != nil:
		add(to, wire.PreInstall, wire.PostInstall)
	case from != nil && to != nil:
		add(to, wire.PreUpgrade, wire.PostUpgrade)
		if !to.Progress.Hold {
			add(from, wire.PreRollback, wire.PostRollback)
		}
	case from != nil && !from.Guards.KeepOnRemoval:
		add(from, wire.PreDelete, wire.PostDelete)
	}
	return runs
}

// writeLifecycle prints which charts the sites render, and which hooks run.
func writeLifecycle(b *strings.Builder, apps []AppPlan) {
	var atSite []string
	for _, app := range apps {
		writeHookRuns(b, app)
		if app.AtSite {
			atSite = append(atSite, app.Name)
		}
	}
	if len(atSite) > 0 {
		fmt.Fprintf(b, "\nrendered at each site, with its own generated values and lookups: %s\n", strings.Join(atSite, ", "))
	}
}

// writeHookRuns prints one line for each event at which hooks run.
func writeHookRuns(b *strings.Builder, app AppPlan) {
	var events []wire.HookEvent
	objects, sites := map[wire.HookEvent][]string{}, map[wire.HookEvent]int{}
	for _, r := range app.Hooks {
		if objects[r.Event] == nil {
			events = append(events, r.Event)
		}
		objects[r.Event], sites[r.Event] = append(objects[r.Event], r.Object), max(sites[r.Event], r.Sites)
	}
	if len(events) > 0 {
		fmt.Fprintf(b, "\n%s runs hooks:\n", app.Name)
	}
	for _, event := range events {
		where := "on " + prose.Count(sites[event], "site")
		if event == wire.PreRollback || event == wire.PostRollback {
			where = "on a site that rolls back"
		}
		fmt.Fprintf(b, "  %s %s: %s\n", event, where, strings.Join(objects[event], ", "))
	}
}
