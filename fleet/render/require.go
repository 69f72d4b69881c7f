package render

import (
	"fmt"

	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// checkRequire reports targets that select a site outside an app's require. Such a site never gets the app. The commit
// is refused only if it is the cause: a site that has enrolled with odd labels must not block every later push.
func (w *work) checkRequire() {
	for _, app := range w.fleet.Apps {
		if app.Require == nil {
			continue
		}
		var caused, others []*place
		for _, s := range w.sites {
			switch {
			case !app.AimsOutside(s.labels, s.cohorts):
			case s.declared || (w.renderer.NewlyOutside != nil && w.renderer.NewlyOutside(app.Name, s.name, s.labels)):
				caused = append(caused, s)
			default:
				others = append(others, s)
			}
		}
		if len(caused) > 0 {
			w.add(outsideFinding(app, caused, "its targets select"))
		}
		if len(others) > 0 {
			w.warnOf(outsideFinding(app, others, "is withheld from"))
		}
	}
}

func outsideFinding(app *repo.App, sites []*place, verb string) repo.Finding {
	return repo.Finding{
		File: app.File, Line: app.RequireLine, Key: "require",
		Text: fmt.Sprintf("app %s requires %s, and %s %s outside that (%s); %s has %s", app.Name, app.Require, verb,
			prose.Count(len(sites), "site"), someOf(siteNames(sites)), sites[0].name, repo.ExcludingLabels(app.Require, sites[0].labels)),
		Try: "narrow the app's targets, or correct the labels of those sites",
	}
}

func siteNames(sites []*place) []string {
	names := make([]string, len(sites))
	for i, s := range sites {
		names[i] = s.name
	}
	return names
}
