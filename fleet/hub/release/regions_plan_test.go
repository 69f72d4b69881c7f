package release

import (
	"errors"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
)

func TestAParentsPlanCoversItsRegions(t *testing.T) {
	accepting := func(name string, sites int) hubapi.RegionPlan {
		return hubapi.RegionPlan{Name: name, Answer: hubapi.Plan{Rollout: "warning: wave canary takes no site\n", Plan: &render.Plan{
			Sites: sites, SitesChanged: sites, Warnings: []string{"everywhere"},
			Apps: []render.AppPlan{{Name: "till", Change: "changed", Sites: sites, Changed: sites,
				Altered: []string{"Service a"}, Deleted: []render.Removal{{Object: "Service b", Sites: sites}}}},
		}}}
	}
	lost := hubapi.RegionPlan{Name: "north", Sites: 7, Err: errors.New("cut off")}
	refusing := hubapi.RegionPlan{Name: "south", Sites: 4, Answer: hubapi.Plan{Findings: repo.Findings{{File: "f", Text: "no key"}}}}
	for name, c := range map[string]struct {
		regions []hubapi.RegionPlan
		want    []string
	}{
		"all accept": {[]hubapi.RegionPlan{accepting("east", 2), accepting("west", 3)},
			[]string{"5 of 5 sites get", "till changed 5", "+0 ~1 -1", "west 3 3 accepted", "region west: wave canary"}},
		"one is lost": {[]hubapi.RegionPlan{accepting("east", 2), lost},
			[]string{"2 of 2 sites get", "7 more sites", "north is not in this plan: cut off"}},
		"all are lost": {[]hubapi.RegionPlan{lost}, []string{"No plan for the 7 sites"}},
		"one refuses": {[]hubapi.RegionPlan{accepting("east", 2), refusing},
			[]string{"2 of 6 sites get", "1 region will refuse", "will wait: f: no key", "### atoll plan: refused by 1 region"}},
	} {
		total, table := withRegions(render.Plan{Warnings: []string{"everywhere"}}, c.regions)
		got := strings.Join(strings.Fields(total.String()+total.Markdown(table, "")), " ")
		for _, want := range c.want {
			if !strings.Contains(got, want) || strings.Contains(got, "east: everywhere") {
				t.Errorf("%s: want %q, and each warning once, in %s", name, want, got)
			}
		}
	}
}
