package check

import (
	"fmt"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// checkRequire reports targets that select a site outside an app's require. Such a site never gets the app. The commit
// is refused only if it is the cause: a site that has enrolled with odd labels must not block every later push.
func (c *Commit) checkRequire() {
	for _, app := range c.Fleet.Apps {
		if app.Require == nil {
			continue
		}
		var caused, others []*Site
		for _, s := range c.Sites {
			switch {
			case !app.AimsOutside(s.Labels, s.Cohorts):
			case s.Declared || (c.NewlyOutside != nil && c.NewlyOutside(app.Name, s.Name, s.Labels)):
				caused = append(caused, s)
			default:
				others = append(others, s)
			}
		}
		if len(caused) > 0 {
			c.refuse(outsideFinding(app, caused, "its targets select"))
		}
		if len(others) > 0 {
			c.warnOf(outsideFinding(app, others, "is withheld from"))
		}
	}
}

func outsideFinding(app *repo.App, sites []*Site, verb string) repo.Finding {
	return repo.Finding{
		File: app.File, Line: app.RequireLine, Key: "require",
		Text: fmt.Sprintf("app %s requires %s, and %s %s outside that (%s); %s has %s", app.Name, app.Require, verb,
			prose.Count(len(sites), "site"), some(siteNames(sites)), sites[0].Name, repo.ExcludingLabels(app.Require, sites[0].Labels)),
		Try: "narrow the app's targets, or correct the labels of those sites",
	}
}

func siteNames(sites []*Site) []string {
	names := make([]string, len(sites))
	for i, s := range sites {
		names[i] = s.Name
	}
	return names
}
