package rulecheck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/pkg/config"
)

// Apps warns of names in a rule that match no app, and of exempt apps that wait for the rule through a dependency.
// Without teamsLoaded, the fleet lacks the teams' apps, and any app of a declared team is taken to exist.
func Apps(w *api.Window, fleet *repo.Fleet, teamsLoaded bool) (warnings []string) {
	rule, ruleNames := repo.WindowRule(w), map[string]string{}
	var known []string
	for _, app := range fleet.Apps {
		ruleNames[app.Name] = window.AppName(app.TeamName(), app.Name)
		known = append(known, ruleNames[app.Name])
	}
	for _, team := range fleet.Teams {
		known = append(known, window.AppName(team.Name, "*"))
	}
	for _, name := range slices.Concat(rule.Apps, rule.ExceptApps) {
		if slices.Contains(known, name) || (!teamsLoaded && slices.Contains(known, window.Wildcard(name))) {
			continue
		}
		try := "correct the name; a team's app is written TEAM/APP"
		if near := cmp.Or(ruleNames[name[strings.Index(name, "/")+1:]], config.Nearest(name, known)); near != "" {
			try = "did you mean " + near + "?"
		}
		warnings = append(warnings, fmt.Sprintf("%s %s names %s, and there is no such app: %s", w.Spec.Kind, w.Name, name, try))
	}
	if !rule.Freeze && len(rule.Apps) > 0 { // such a window mostly gives its apps more time than the others have
		return warnings
	}
	for _, app := range fleet.Apps {
		for _, on := range app.DependsOn {
			if !window.AppliesTo(rule, ruleNames[app.Name]) && window.AppliesTo(rule, ruleNames[on]) {
				warnings = append(warnings, fmt.Sprintf("%s %s exempts %s but not its dependency %s, "+
					"so %[3]s waits whenever a change of %[4]s does", w.Spec.Kind, w.Name, app.Name, on))
			}
		}
	}
	return warnings
}
