package repo_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/render/repo"
)

func TestMistakesInTeams(t *testing.T) {
	for teams, want := range map[string]string{
		`{a: {}}`:                          "teams.a: has no namespaces",
		`{a: }`:                            "teams.a: has no namespaces",
		`[a]`:                              "teams: must be a mapping",
		`{fleet: {namespaces: [a]}}`:       `"fleet" cannot be the name of a team`,
		`{a: {namespace: a}}`:              "did you mean namespaces?",
		`{a: {namespaces: [""]}}`:          "is empty",
		`{a: {namespaces: [kube-system]}}`: "belongs to the platform",
		`{a: {namespaces: [default]}}`:     "belongs to the platform",
		`{a: {namespaces: [x]}, b: {namespaces: [x]}}`:                                   "is also given to team a",
		`{a: {namespaces: [a], quota: {pods: many}}}`:                                    `"many" is not an amount`,
		`{a: {namespaces: [a], quota: {limits.memroy: 2Gi}}}`:                            "did you mean limits.memory?",
		`{a: {namespaces: [a], quota: {limits.memory: 512m}}}`:                           "is less than a megabyte",
		`{a: {namespaces: [a], quota: {requests.storage: 10}}}`:                          "is less than a megabyte",
		`{a: {namespaces: [a], hosts: ["https://a.b"]}}`:                                 "is not a host name",
		`{a: {namespaces: [a], ports: [70000]}}`:                                         "from 1 to 65535",
		`{a: {namespaces: [a], sites: "a b c"}}`:                                         "is no selector",
		`{a: {namespaces: [a], ports: [81]}, b: {namespaces: [b], ports: [81]}}`:         "port 81 is also given to team a",
		`{a: {namespaces: [a], hosts: ["*.x.y"]}, b: {namespaces: [b], hosts: [b.x.y]}}`: "overlaps with *.x.y of team a",
	} {
		if _, findings := repo.Load(files("fleet.yaml", "fleet: 1\nteams: "+teams+"\n")); !strings.Contains(findings.Error(), want) {
			t.Errorf("%s: no %q in:\n%s", teams, want, findings)
		}
	}
}

const teamsFleet = `fleet: 1
groups:
  eu: {sites: region=eu, variables: {currency: EUR, pin: "1234", points.pin: "5678", gone.currency: CHF}}
strategy: {waves: [{count: 1, bake: 1m}], rollback: hold, verdict: ignore}
teams:
  a: {namespaces: [a], sites: region=eu, variables: [currency]}
  b: {namespaces: [b], variables: [pin]}
`

func TestATeamsAppStaysWithinItsEntry(t *testing.T) {
	fleet, findings := repo.Load(files("fleet.yaml", teamsFleet,
		".teams/a/points/app.yaml", "namespace: a\nvariables: {currency: {type: string}, pin: {type: string}}\nstrategy: {extraBake: 2m}\n",
		".teams/a/revoked/app.yaml", "namespace: b\n", ".teams/undeclared/x/app.yaml", "namespace: a\n"))
	if len(findings) > 0 || len(fleet.Objections) > 0 {
		t.Fatalf("a team's mistakes count against the platform: %v %v", findings, fleet.Objections)
	}
	var names []string
	for _, a := range fleet.Apps {
		names = append(names, a.Name)
	}
	if got := strings.Join(names, " "); got != "points team-a team-b" {
		t.Fatalf("the apps: %s", got)
	}
	app, eu := fleet.Apps[0], map[string]string{"region": "eu"}
	if values := fleet.ValuesFor(app, eu, nil); len(values) != 1 || values["currency"].Value != "EUR" {
		t.Errorf("the values: %v", values)
	}
	if !app.Wants(eu, nil) || app.Wants(map[string]string{"region": "us"}, nil) {
		t.Error("the app is not for exactly the team's sites")
	}
	if s := app.Strategy; s.Hold || s.IgnoreVerdict || s.Waves[0].Bake != 3*time.Minute || fleet.Strategy.Waves[0].Bake != time.Minute {
		t.Errorf("the strategy: %+v, and the platform's: %+v", s, fleet.Strategy)
	}
	if text := fleet.Of("a").Objections.Error(); !strings.Contains(text, "may not read this variable") || !strings.Contains(text, "b is not a namespace of team a") {
		t.Errorf("the team's objections:\n%s", text)
	}
}

// Whatever the platform's commit says, a team's repository that has loaded once keeps loading.
func FuzzTeams(f *testing.F) {
	f.Add(teamsFleet, "namespace: a\ndependsOn: [till]\n")
	f.Add("fleet: 1\nteams: {a: {namespaces: [x], quota: {pods: 1}, hosts: ['*.a'], ports: [1]}}\n", "namespace: a\nname: team-a\nstrategy: {extraBake: 1s}\n")
	f.Fuzz(func(t *testing.T, platform, app string) {
		if _, findings := repo.Load(files("fleet.yaml", platform)); len(findings) > 0 {
			return
		}
		_, before := repo.Load(files("fleet.yaml", teamsFleet, ".teams/a/x/app.yaml", app))
		if _, after := repo.Load(files("fleet.yaml", platform, ".teams/a/x/app.yaml", app)); len(before) == 0 && len(after) > 0 {
			t.Errorf("the platform made the team's commit unreadable: %v", after)
		}
	})
}

func TestATeamChoosesItsRollback(t *testing.T) {
	load := func(strategy string) (*repo.Fleet, string) {
		fleet, findings := repo.Load(files("fleet.yaml", teamsFleet, ".teams/a/points/app.yaml", "namespace: a\nstrategy: {"+strategy+"}\n"))
		if len(findings) == 0 {
			findings = fleet.Of("a").Objections
		}
		return fleet, findings.Error()
	}
	for strategy, hold := range map[string]bool{"rollback: hold": true, "rollback: auto": false} {
		if fleet, problems := load(strategy); problems != "" || fleet.Apps[0].Name != "points" || fleet.Apps[0].Strategy.Hold != hold {
			t.Errorf("%s is not applied: %s", strategy, problems)
		}
	}
	for strategy, want := range map[string]string{"rollback: never": "use auto", "verdict: ignore": "no such key"} {
		if _, problems := load(strategy); !strings.Contains(problems, want) {
			t.Errorf("%s: %q, want %q", strategy, problems, want)
		}
	}
}
