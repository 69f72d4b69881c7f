package repo_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/render/repo"
)

func TestStrategy(t *testing.T) {
	fleet, findings := repo.Load(files(
		"fleet.yaml", `fleet: 1
groups: {south: {sites: region=south}}
strategy:
  waves:
    - {group: south, count: 5, approval: true}
    - {name: canary, percent: 10, atOnce: 3, bake: 2h}
  atOnce: 50
  progressDeadline: 3m
`,
		"plain/app.yaml", "",
		"own/app.yaml", "strategy:\n  rollback: hold\n  halt: {failures: 3}\n",
		"held/app.yaml", "strategy: {rollback: hold}\n",
	))
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	usual := fleet.Strategy
	if usual.AtOnce != 50 || usual.Deadline != 3*time.Minute || usual.Halt != (repo.Halt{FailedPercent: 10, MinSites: 5}) || len(usual.AllWaves()) != 3 || usual.Immediate() {
		t.Errorf("fleet.yaml: %+v", usual)
	}
	if w := usual.Waves; w[0] != (repo.Wave{Name: "south", Sites: "region=south", Count: 5, Approval: true}) || w[1] != (repo.Wave{Name: "canary", Percent: 10, AtOnce: 3, Bake: 2 * time.Hour}) {
		t.Errorf("waves: %+v", w)
	}
	by := map[string]repo.Strategy{}
	for _, a := range fleet.Apps {
		by[a.Name] = a.Strategy
	}
	if !by["plain"].Same(usual) || by["plain"].Hold || !by["held"].Same(usual) || !by["held"].Hold {
		t.Errorf("apps that share the fleet's rollout: %+v", by)
	}
	if own := by["own"]; own.Same(usual) || own.Halt.Failures != 3 || len(own.Waves) != 2 {
		t.Errorf("an app of its own: %+v", own)
	}
}

func TestStrategyFindings(t *testing.T) {
	for _, row := range []struct{ name, text, want string }{
		{"unknown key", "strategy:\n  wave: []", "app.yaml:2: strategy.wave: there is no such key"},
		{"two ways to count", "strategy:\n  waves:\n    - {count: 3, percent: 5}", "app.yaml:3: strategy.waves[0].count: stands beside percent"},
		{"too much", "strategy:\n  waves:\n    - {percent: 101}", "strategy.waves[0].percent: must be a whole number from 1 to 100"},
		{"not growing", "strategy:\n  waves:\n    - {percent: 50}\n    - {percent: 10}", "app.yaml:4: strategy.waves[1]: ends at 10 %"},
		{"nothing left", "strategy:\n  waves:\n    - {name: all}\n    - {percent: 10}", "app.yaml:3: strategy.waves[0]: takes all sites that are left"},
		{"two choices", "strategy:\n  waves:\n    - {cohort: a, sites: b=c}", "strategy.waves[0].cohort: stands beside sites"},
		{"no such group", "strategy:\n  waves:\n    - {group: nowhere}", `fleet.yaml has no group "nowhere"`},
		{"what to do", "strategy:\n  rollback: maybe", `app.yaml:2: strategy.rollback: "maybe" is not known`},
		{"a number as a time", "strategy:\n  progressDeadline: 10", "strategy.progressDeadline"},
	} {
		t.Run(row.name, func(t *testing.T) {
			_, findings := repo.Load(files("x/app.yaml", row.text+"\n"))
			if got := findings.Error(); !strings.Contains(got, row.want) {
				t.Errorf("got %s", got)
			}
		})
	}
}
