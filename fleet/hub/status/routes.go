package status

import (
	"github.com/atollhq/atoll/fleet/hub/route"
)

// Routes returns the routes that summarize the fleet.
func (s *Server) Routes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/status", Name: "getStatus", Summary: "Summarize sites, apps and rollouts",
		Caller: route.RBACOrTeam("list", "sites"), Scope: route.Filtered, Leader: true,
		Handler: route.JSON(s.serveStatus),
	}, {
		Pattern: "GET /v1/sites/{site}/apps", Name: "listSiteApps",
		Summary: "List the state of each app at a site",
		Caller:  route.RBACOrTeam("get", "sites/apps"), Scope: route.PerSite, Region: route.Relay,
		Handler: route.List(s.serveSiteApps),
	}, {
		Pattern: "GET /v1/apps/{app}/sites", Name: "listAppSites",
		Summary: "List the state of an app at each site",
		Query:   []route.Param{{Name: "state", Summary: "Only the sites in these states", Repeated: true}},
		Caller:  route.RBACOrTeam("get", "sites/apps"), Scope: route.Filtered, Leader: true,
		Handler: route.List(s.serveAppSites),
	}, {
		Pattern: "GET /v1/release-page", Name: "getReleasePage",
		Summary: "Get the `continue` token at which the Kubernetes API lists the last releases",
		Query: []route.Param{
			{Name: "limit", Summary: "How many releases", Type: "integer", Required: true},
			{Name: "before", Summary: "Count back from this release, such as `r-000012`"},
		},
		Caller: route.RBAC("list", "releases"), Scope: route.Catalogue, Handler: route.JSON(s.serveReleasePage),
	}}
}
