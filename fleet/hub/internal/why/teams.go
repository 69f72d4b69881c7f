package why

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/internal/teamview"
	"github.com/atollhq/atoll/pkg/remedy"
)

// hidePlatform removes the platform's words from the catch-all, which covers those apps of a team that do not change.
func (f *facts) hidePlatform() {
	f.history = f.history.Clone()
	for _, r := range f.history.Active {
		if r.IsCatchAll() {
			r.Spec.Reason, r.Status.Message = "", "the platform's rollout has not ended"
		}
	}
}

// serveTeam answers app by app, because the answer for a whole site names every team's apps and rollouts.
func (s *Service) serveTeam(ctx context.Context, w http.ResponseWriter, scope access.Scope, f *facts, app string) {
	site := f.object
	var apps []string
	for _, team := range scope.TeamsAt(site.Labels) {
		apps = append(apps, team.Status.Apps...)
	}
	if app != "" && !slices.Contains(apps, app) {
		httpjson.WriteProblem(w, http.StatusNotFound, remedy.Wrap(fmt.Errorf("%w as %q", errNoApp, app), "see atoll fleet app list"))
		return
	}
	f.hidePlatform()
	var err error
	if f.object, err = teamview.Site(ctx, s.Sites, scope, site); err != nil {
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		return
	}
	out := hubapi.Why{Site: site.Name, Desired: f.object.Status.Desired, Current: f.object.Status.Current, Newest: f.history.Newest()}
	var lines []string
	for _, one := range apps {
		if app != "" && one != app {
			continue
		}
		if f.untargeted = ""; !f.has(one) {
			if f.untargeted, err = s.whyUntargeted(ctx, f, one); err != nil { // the error may suggest another team's app
				f.untargeted = "the hub has not made the rollout of this app yet"
			}
		}
		answer := f.explain(one)
		if answer.Why += f.metrics(one, answer.Why); app != "" {
			httpjson.Write(w, http.StatusOK, answer)
			return
		}
		lines = append(lines, one+": "+strings.TrimPrefix(answer.Why, one+": "))
	}
	if out.Why = strings.Join(lines, "\n"); out.Why == "" {
		out.Why = "your team has no apps yet"
	}
	httpjson.Write(w, http.StatusOK, out)
}
