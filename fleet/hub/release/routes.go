package release

import (
	"net/http"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/source"
)

type server struct {
	*Publisher
	gate *auth.Gate
	mask secretMask
}

// Routes returns the routes that render or change releases.
func (p *Publisher) Routes(gate *auth.Gate, anonymous func() (*source.Anonymous, error)) []route.Route {
	s := server{p, gate, newSecretMask(gate)}
	plans := &planner{Publisher: p, gate: gate, mask: s.mask, anonymous: anonymous, turn: make(chan struct{}, 1)}
	return []route.Route{{
		Pattern: "GET /v1/releases/{release}/rendered", Name: "getRendered",
		Summary: "Show the manifests of a release, or of `newest`",
		Query: []route.Param{
			{Name: "site", Summary: "As this site gets them"},
			{Name: "app", Summary: "Only those of this app"},
			{Name: hubapi.QueryAdopt, Summary: "For `atoll fleet adopt`: a Site in JSON", Private: true, AllSites: true},
		},
		Caller: route.RBACOrTeam("get", "releases"), Scope: route.Filtered, Leader: true, Region: route.Relay,
		Handler: route.Writes[hubapi.Rendered](http.StatusOK, s.serveRendered),
	}, {
		Pattern: "POST /v1/plan", Name: "createPlan", Summary: "Show what a push of some files would change",
		Query:  []route.Param{{Name: hubapi.QueryTeam, Summary: "The files are this team's repository"}},
		Caller: route.User("`create` on `sources/plan`, or the right to push", gate.Authenticate),
		Scope:  route.Refused, Leader: true,
		Request: hubapi.NewPlan{}, Handler: route.Writes[hubapi.Plan](http.StatusOK, plans.serve),
	}, {
		Pattern: "POST /v1/rollouts/{name}/reopen", Name: "reopenRollout",
		Summary: "Return the name under which a finished rollout can be undone",
		Caller:  route.RBACOrTeam("patch", "rollouts").AndInHandler("the role operator at all sites or in its team"),
		Scope:   route.Refused, Leader: true, Session: true,
		Handler: route.JSON(s.serveReopen),
	}}
}
