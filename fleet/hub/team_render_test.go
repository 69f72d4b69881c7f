package hub_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli"
)

func TestRenderAndDiffKeepToTheUsersApps(t *testing.T) {
	f := newTeamFleet(t, "show")
	defer f.dissolve()
	f.rollOut("b", "signs", "signs-1")
	var files buffer
	cli.Main(t.Context(), cli.Streams{Out: &files, Err: &files}, []string{"atoll", "fleet", "init", "--team", "show-a", f.a.dir})
	expectPatterns(t, files.String(), "show-a-hello/app.yaml")
	points := f.app("points", "a", `"1 ${currency}"`)
	points["points/app.yaml"] += "variables: {currency: {type: string, default: none}}\n"
	f.a.commit("points", points)
	release := f.a.release()
	awaitRollout(t, release+"-points", api.RolloutDone)
	const site = " --site show-00001 "
	own := " --team show-a " + f.a.dir
	expectPatterns(t, f.a.command("diff"+own), "^no differences")

	f.a.write(map[string]string{"points/config.yaml": teamConfig(`"2 ${currency}"`)})
	for line, want := range map[string]string{
		"render points" + site + own:              "text: 2 EUR",
		"render points newest" + site:             "text: 1 EUR",
		"render show-a-hello newest" + site:       "hello from show-00001",
		"render till newest" + site:               "gets no app till",
		"render signs" + site + own:               "gets no app signs",
		"render points --site nowhere" + own:      "have no site nowhere",
		"render points" + site + f.a.dir:          "add --team",
		"diff " + f.a.dir:                         "add --team",
		"diff --team show-b " + f.b.dir:           "not allowed",
		"diff" + site + own:                       `-  text: 1 EUR\n\+  text: 2 EUR`,
		"diff --against " + f.a.dir + own:         "^no differences",
		"diff " + release:                         `\+  text: 1 \$\{currency\}`,
		"plan --hub -o markdown" + own:            `(?s)compared with ` + release + `.*\+  text: 2 \$\{currency\}`,
		"diff --team show-a" + site + t.TempDir(): "-  text: 1 EUR",
	} {
		out := f.a.command(line)
		expectPatterns(t, out, want)
		if strings.Contains(out, "till-1") || strings.Contains(out, "signs-1") || strings.Contains(out, "team-show") {
			t.Errorf("%s shows another owner's manifests:\n%s", line, out)
		}
	}
	expectPatterns(t, f.b.command("diff "+release), "^no differences")

	f.platform.write(map[string]string{"till/config.yaml": teamConfig("till-2")})
	expectCommand(t, 0, "text: till-2", "render", "till", f.platform.dir, "--site", "show-00001")
	for role, want := range map[string]string{
		"planner":  "There is no rendered diff: .* atoll-fleet-reviewer.\n```\n$",
		"reviewer": `-  text: till-1\n\+  text: till-2`,
	} {
		var user person
		user.token.Token = newPlanUser(t, "show-"+role, "atoll-fleet-"+role).token
		out := fleetCommand(t, &user, "plan --hub -o markdown "+f.platform.dir)
		expectPatterns(t, out, want)
		if strings.Contains(out, "signs") {
			t.Errorf("the platform's plan shows a team's app:\n%s", out)
		}
	}

	revoked := strings.NewReplacer(", variables: [currency]", "", "currency: EUR, ", "").Replace(f.fleetFile(""))
	f.platform.commit("no currency", map[string]string{"fleet.yaml": revoked})
	awaitRollout(t, f.platform.release(), api.RolloutDone)
	expectPatterns(t, f.a.command("render points "+release+site), "may no longer read")
}
