package rulecheck

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/render/repo"
)

func TestApps(t *testing.T) {
	loyalty := &repo.Team{}
	loyalty.Name = "loyalty"
	fleet := &repo.Fleet{Teams: []*repo.Team{loyalty}, Apps: []*repo.App{
		{Name: "prices"}, {Name: "till", DependsOn: []string{"prices"}}, {Name: "points", Team: loyalty},
	}}
	for exempt, want := range map[string]string{
		"prices till loyalty/points loyalty/*": "",
		"price":                                "did you mean prices?",
		"apps/prices":                          "did you mean prices?",
		"points":                               "did you mean loyalty/points?",
		"signs/*":                              "no such app",
		"till":                                 "so till waits whenever a change of prices does",
	} {
		freeze := &api.Window{Spec: api.WindowSpec{Kind: api.KindFreeze, ExceptApps: strings.Fields(exempt)}}
		got := strings.Join(Apps(freeze, fleet, true), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", exempt, got, want)
		}
	}
}
