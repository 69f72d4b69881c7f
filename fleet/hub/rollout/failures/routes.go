package failures

import (
	"net/http"

	"github.com/atollhq/atoll/fleet/hub/route"
)

// Routes returns the routes. reach serves the sites' Kubernetes APIs.
func (s *Service) Routes(reach http.Handler) []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/rollouts/{name}/failures", Name: "getRolloutFailures",
		Summary: "Show a rollout's failures, grouped by cause",
		Caller:  route.RBACOrTeam("get", "sites/apps"), Scope: route.Filtered, Leader: true, Session: true,
		Handler: route.JSON(ofRollout(s, s.serveFailures)),
	}, {
		Pattern: "GET /v1/rollouts/{name}/images", Name: "listRolloutImages",
		Summary: "List the images that a rollout changes",
		Caller:  route.RBACOrTeam("get", "sites/apps"), Scope: route.Catalogue, Leader: true, Session: true,
		Handler: route.List(ofRollout(s, s.serveImages)),
	}, {
		Pattern: "GET /v1/rollouts/failure-log", Name: "getFailureLog",
		Summary: "Fetch the log of a failed container from its site",
		Query: []route.Param{
			{Name: "site", Summary: "The failure's site", Required: true},
			{Name: "app", Summary: "The failure's app", Required: true},
			{Name: "at", Summary: "The failure's time, in RFC 3339", Required: true},
			{Name: "bundle", Summary: "The digest of the failure's bundle"},
		},
		Caller: route.RBACOrTeam("get", "sites/apps"), Scope: route.PerSite, Session: true, Region: route.AtParent,
		Handler: route.JSON(s.logHandler(reach)),
	}, {
		Pattern: "GET " + pathOfCommit, Summary: "Give a parent hub the failures of a commit's rollouts",
		Caller: route.RBAC("get", "sites/apps"), Scope: route.Filtered, Leader: true, Session: true,
		Handler: route.JSON(s.serveCommit),
	}}
}
