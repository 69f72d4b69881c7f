package render_test

import (
	"cmp"
	"fmt"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestVirtualIPInThePlan(t *testing.T) {
	for name, row := range map[string]struct {
		address string
		level   int
		want    string
	}{
		"an address":   {"192.0.2.9", wire.Capability, "!address"},
		"none":         {"", wire.Capability, "!address"},
		"an old site":  {"192.0.2.9", wire.CapabilityTrade - 1, "the app needs capability level 8"},
		"a wrong text": {"192.0.2", wire.Capability, "is not an IPv4 address"},
	} {
		files := repoOf("a/app.yaml", "variables: {vip: {type: string, default: ''}}\n",
			"a/m.yaml", "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec:\n  virtualIP: ${vip}\n")
		sites := []render.Site{{Name: "s", Capability: &row.level, Variables: map[string]any{"vip": row.address}}}
		expectText(t, name, outcomeOf(files, sites, render.Index{}), row.want)
	}
}

func settingsRepo(app, spec string) fstest.MapFS {
	return repoOf(app+"/app.yaml", "variables: {vip: {type: string, default: ''}}\n",
		app+"/m.yaml", "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {"+spec+"}\n")
}

func TestThePlanNamesAVirtualIPThatChanges(t *testing.T) {
	const old = "192.0.2.9"
	set, unset := settingsRepo("a", "virtualIP: '${vip}'"), settingsRepo("a", "")
	released := settingsRepo("a", "releasedVirtualIPs: ['${vip}', '']")
	removed := repoOf("b/app.yaml", "variables: {vip: {type: string}}\n", "b/m.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\n")
	for name, row := range map[string]struct {
		before, after  fstest.MapFS
		variable, flag string
		level          int
		want           string
	}{
		"no change":            {before: set, after: set, want: "!virtual IP"},
		"the address in force": {before: unset, after: set, want: "!virtual IP"},
		"into another app":     {before: set, after: settingsRepo("b", "virtualIP: "+old), want: "!virtual IP"},
		"a variable":           {before: set, after: set, variable: "192.0.2.90", want: "of s changes from 192.0.2.9 to 192.0.2.90; 192.0.2.9 keeps answering"},
		"the line is deleted":  {before: set, after: unset, want: "from 192.0.2.9 to none"},
		"the app is removed":   {before: set, after: removed, want: "from 192.0.2.9 to none"},
		"back to the flag":     {before: set, after: unset, flag: "192.0.2.5", want: "from 192.0.2.9 to 192.0.2.5"},
		"the flag is the same": {before: set, after: unset, flag: old, want: "!virtual IP"},
		"away from auto":       {before: unset, after: set, variable: "192.0.2.90", flag: "auto", want: "from 192.0.2.9 to 192.0.2.90"},
		"released at once":     {before: set, after: released, want: "stop at once, because spec.releasedVirtualIPs"},
		"released later":       {before: unset, after: released, want: "192.0.2.9 is released at s"},
		"no longer released":   {before: released, after: unset, want: "192.0.2.9 is no longer released at s"},
		"held back":            {before: set, after: released, level: wire.CapabilityRuns, want: "!changes from"},
		"a released subnet":    {before: set, after: released, variable: "192.0.2.0/24", want: "is not an IPv4 address"},
	} {
		site := func(variable string) []render.Site {
			return []render.Site{{
				Name: "s", Capability: new(cmp.Or(row.level, wire.Capability)), Variables: map[string]any{"vip": variable}, VirtualIP: old, ServerVIP: row.flag,
			}}
		}
		previous := mustRender(t, row.before, site(old), render.Index{}).Index()
		expectText(t, name, outcomeOf(row.after, site(cmp.Or(row.variable, old)), previous), row.want)
	}
}

func TestThePlanNamesEverySiteThatLosesItsVirtualIP(t *testing.T) {
	sites := make([]render.Site, 2000)
	for i := range sites {
		sites[i] = render.Site{Name: fmt.Sprintf("s%04d", i), Variables: map[string]any{"vip": fmt.Sprintf("10.%d.%d.9", i/256, i%256)}}
	}
	previous := mustRender(t, settingsRepo("a", "virtualIP: '${vip}'"), sites, render.Index{}).Index()
	plan := mustRender(t, settingsRepo("a", ""), sites, previous).Plan
	expectText(t, "the text", plan.String(), "changes at 2000 sites", "s0000 changes from 10.0.0.9 to none")
	expectText(t, "all warnings", fmt.Sprint(plan.Warnings), "s1998 changes from 10.7.206.9")
}
