package hub_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/access/sso"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/internal/checktest"
)

// A scopeRule is what a route does for a user whose grants cover only some sites.
type scopeRule int

const (
	siteless  scopeRule = iota // has nothing about sites, or takes no user's credentials
	catalogue                  // shows the fleet's apps, releases and rollouts, but no site and no manifest
	filtered                   // shows the user's sites, and an administrator the others too
	perSite                    // answers for another site exactly as for one that does not exist
	refused                    // whatever RBAC says
	needsRole                  // is refused unless a ClusterRole allows it, and then shows no other site
	opensAll                   // is refused unless a ClusterRole allows it; docs/fleet/access.md warns of these
)

// scopeRules has every route, as "PATTERN" or as "PATTERN > REQUEST". A pattern may have several requests.
var scopeRules = map[scopeRule][]string{
	siteless: {
		"GET /readyz", "GET /drainz", "GET /install.sh", "GET /ca.crt", "GET /bin/{name}", "GET /bin/atoll-agent.json", "GET /bin/atoll-agent.tar",
		"GET /v2/atoll/fleet-agent/manifests/{name}", "GET /v2/atoll/fleet-agent/blobs/{name}", "/v2/",
		"/v1/enrol", "/v1/renew", "/v1/trust", "/v1/channel", "/v1/rescue", "POST /v1/vouch", "POST /v1/verdict", "POST /v1/rekey",
		"GET /v1/address", "POST /v1/spares", "GET /v1/disk-shares/{site}", "POST /v1/disk-shares/{site}",
		"GET /v1/app-ca/ca.crt", "GET /v1/app-ca/ca.crl", "POST /v1/move", "POST /v1/disk-petitions/{site}",
		"/v1/region-channel", "GET /v1/address", "POST /v1/spares", "GET /v1/disk-shares/{site}", "POST /v1/disk-shares/{site}",
		"/v1/webhooks/ > POST /v1/webhooks/fleet", "GET /v1/whoami", "POST /v1/sso/codes", "POST /v1/sso/token", "POST /v1/sso/logout",
		"/ui/", "GET /ui", "GET /ui/{$} > GET /ui/", "GET /ui/assets/{name}", "GET /ui/rollouts", "GET /ui/rollouts/{name}",
		"GET /ui/sites/{name}", "GET /ui/apps", "GET /ui/apps/{name}", "GET /ui/alerts", "GET /ui/audit", "GET /ui/enrolment",
		"GET /ui/terminal", "GET /ui/sso/callback", "GET /ui/api/sso", "POST /ui/sso/begin", "POST /ui/sso/finish",
		"POST /ui/api/terminal", "POST /ui/login", "POST /ui/logout", "GET /ui/api/session",
		"GET /ui/runs", "GET /ui/runs/{name}", "GET /ui/host-updates", "GET /ui/host-updates/{name}", "GET /ui/regions", "GET /ui/regions/{name}",
		"GET /ui/availability", "GET /ui/sources", "GET /ui/sites/{name}/apps/{app}",
		"GET /v1/host-updates", "GET /v1/host-updates/{name}", "POST /v1/alerts/{id}/acknowledge", // see TestAHaltedHostUpdateKeepsToGrants
		podsAPI + " > PUT " + podsAPI, podsAPI + "/ > PUT " + podsAPI + "/x",
		"POST /v1/runs", "POST " + podsAPI, // the body names the sites; see TestRunsKeepToGrants
	},
	catalogue: {
		"GET /ui/api/board", "GET /v1/release-page > GET /v1/release-page?limit=1", "GET /v1/rollouts/{name}/images > GET /v1/rollouts/{release}/images",
		"GET /ui/api/rollouts/{name}/refusals > GET /ui/api/rollouts/{release}/refusals",
		// These need failed sites and images; see TestRolloutFailures.
		"GET /v1/rollouts/{name}/failures > GET /v1/rollouts/{release}/failures", "GET /v1/rollouts/failures",
		"GET /v1/site-images > GET /v1/site-images?image=till",
		fleetAPI + "apps", fleetAPI + "releases", fleetAPI + "rollouts", fleetAPI + "cohorts", fleetAPI + "windows", fleetAPI + "teams",
		fleetAPI + "apps/{name}/status > " + fleetAPI + "apps/till/status",
		fleetAPI + "releases/{name}/status > " + fleetAPI + "releases/{release}/status",
		fleetAPI + "rollouts/{name}/status > " + fleetAPI + "rollouts/{release}/status",
		fleetAPI + "cohorts/{name}/status",
	},
	filtered: {
		"GET /v1/releases/{release}/rendered", "GET /v1/releases/{release}/rendered > GET /v1/releases/newest/rendered?app=till&site=",
		"GET /v1/history/availability", "GET /v1/history/availability > GET /v1/history/availability?by=label:city&format=csv",
		"GET /v1/history/verdicts > GET /v1/history/verdicts?from=2026-01-01T00:00:00Z&site=" + ownSite + "&site=" + otherSite,
		"GET /v1/status", "GET /v1/apps/{app}/sites", "GET /v1/alerts", "GET /v1/metrics/sites",
		"GET /v1/metrics/targets > GET /v1/metrics/targets?path=/metrics", "GET /v1/recordings",
		"GET /ui/api/sites", "GET /ui/api/apps/{name} > GET /ui/api/apps/till", "GET /ui/api/alerts", "GET /ui/api/audit",
		"GET /ui/events > GET /ui/events?after={position}",
		sitesAPI + "sites", sitesAPI + "sites > " + sitesAPI + "sites?watch=true", sitesAPI + "appreports",
		"GET /api/v1/nodes", "GET /api/v1/nodes > GET /api/v1/nodes?watch=true", nodeMetrics,
		"GET /v1/runs", "GET /v1/runs/{name} > GET /v1/runs/everywhere", "GET /api/v1/pods", "GET /api/v1/pods > GET /api/v1/pods?watch=true",
		"GET " + podsAPI + " > GET /api/v1/namespaces/default/pods",
	},
	perSite: {
		"GET /v1/releases/{release}/rendered > GET /v1/releases/newest/rendered?site={site}",
		"GET /v1/sites/{site}/apps", "GET /v1/fleet/why > GET /v1/fleet/why?site={site}", "GET /v1/sites/{site}/session",
		"POST /v1/runs/{name}/hold > POST /v1/runs/{site}/hold",
		"GET /v1/history/sites/{site}", "GET /v1/history/availability > GET /v1/history/availability?site={site}",
		"GET /v1/recordings/{id} > GET /v1/recordings/{recording}",
		"GET /v1/rollouts/failure-log > GET /v1/rollouts/failure-log?site={site}&app=till&at=2026-01-01T00:00:00Z",
		"GET /v1/sites/{site}/unlock", "POST /v1/sites/{site}/unlock",
		"GET /v1/sites/{site}/recovery", "POST /v1/sites/{site}/recovery", "DELETE /v1/sites/{site}/recovery",
		"PUT /v1/sites/{site}/recovery/key", "POST /v1/sites/{site}/revoke", "GET /v1/sites/{site}/rekey", "POST /v1/sites/{site}/rekey",
		"GET /v1/site-backups/{site}", "DELETE /v1/site-backups/{site}", "DELETE /v1/site-backups/{site}/{id}", "POST /v1/site-backups/{site}/check",
		"GET /v1/site-backups/{site}/objects/{object...} > GET /v1/site-backups/{site}/objects/",
		"/sites/ > GET /sites/{site}/k8s/api/v1/pods", "GET /v1/streams/services/ > GET /v1/streams/services/{site}/default/till/80",
		"GET /ui/api/sites/{name}/apps/{app} > GET /ui/api/sites/{site}/apps/till",
		"GET /ui/api/sites/{name} > GET /ui/api/sites/{site}", "GET /ui/api/audit > GET /ui/api/audit?site={site}",
		sitesAPI + "sites > " + sitesAPI + "sites/{site}", sitesAPI + "appreports > " + sitesAPI + "appreports/{site}",
		sitesAPI + "sites > DELETE /apis/inventory.atoll.dev/v1alpha1/sites/{site}",
		sitesAPI + "sites/{name}/status > " + sitesAPI + "sites/{site}/status",
		"GET /api/v1/nodes > GET /api/v1/nodes/{site}", nodeMetrics + " > " + nodeMetrics + "/{site}",
		"GET /v1/runs/{name} > GET /v1/runs/{site}", "GET /v1/runs/{name}/output > GET /v1/runs/everywhere/output?site={site}",
		"POST /v1/runs/{name}/cancel > POST /v1/runs/{site}/cancel", "POST /v1/runs/{name}/resume > POST /v1/runs/{site}/resume",
		"GET " + podsAPI + "/{name} > GET " + podOfSite, "GET " + podsAPI + "/{name}/log > GET " + podOfSite + "/log",
		"PATCH " + podsAPI + "/{name} > PATCH " + podOfSite, "DELETE " + podsAPI + "/{name} > DELETE " + podOfSite,
	},
	refused: {
		"GET /v1/releases/{release}/rendered > GET /v1/releases/newest/rendered?site=new&adopt=", "GET /v1/app-ca/all.crl",
		"POST /v1/enrol-tokens", "DELETE /v1/enrol-tokens/{id}", "GET /v1/waiting", "POST /v1/waiting/{code}/approve", "GET /v1/spares",
		"POST /v1/role-bindings", "POST /v1/role-bindings/revoke",
		"POST /v1/user-tokens", "DELETE /v1/user-tokens/{id}", "POST /v1/receivers/{name}/test", "GET /v1/replica/{channel}/{path...}",
		"/git/ > GET /git/fleet/info/refs?service=git-receive-pack", "/v2/ > POST /v2/till/blobs/uploads/", "DELETE /v1/images/{image...}",
		"POST /ui/api/rollouts/{name} > POST /ui/api/rollouts/{release}", fleetAPI + "receivers", fleetAPI + "receivers/{name}/status",
		"GET /metrics", "POST /v1/plan", "POST /v1/rollouts/{name}/reopen > POST /v1/rollouts/{release}/reopen", "POST /v1/host-updates/{name}",
		"GET /v1/sites/{site}/move", "PUT /v1/sites/{site}/move/arrival", "DELETE /v1/sites/{site}/move/arrival",
		"PUT /v1/sites/{site}/move/departure", "DELETE /v1/sites/{site}/move/departure", "POST /v1/sites/{site}/move/finish",
		"/v1/sites/{site}/move/backups/{object...} > GET /v1/sites/{site}/move/backups/",
		"GET /v1/hub-rekey", "POST /v1/hub-rekey", "POST /v1/secrets/variables",
		"GET /v1/regions", "POST /v1/regions", "PATCH /v1/regions/{region}", "DELETE /v1/regions/{region}",
		"/v1/regions/{region}/{path...} > GET /v1/regions/east/v1/status",
	},
	needsRole: {"GET /v1/enrol-tokens", "GET /v1/user-tokens", "GET /v1/role-bindings", "GET /v1/secrets/recipient", fleetAPI + "grants", fleetAPI + "teamgrants"},
	opensAll: {
		"/git/ > GET /git/fleet/info/refs?service=git-upload-pack", "/git/ > POST /git/fleet/git-upload-pack",
		"GET /ui/api/releases/{name}/changes > GET /ui/api/releases/{release}/changes", "GET /ui/api/sources",
		fleetAPI + "sources", fleetAPI + "sources/{name}/status", fleetAPI + "hostupdates", fleetAPI + "hostupdates/{name}/status",
		"GET /v1/images", "/v2/ > GET /v2/_catalog", "/v2/ > GET /v2/till/tags/list", "/v2/ > GET /v2/till/manifests/1",
	},
}

const (
	fleetAPI    = "GET /apis/fleet.atoll.dev/v1alpha1/"
	sitesAPI    = "GET /apis/inventory.atoll.dev/v1alpha1/"
	nodeMetrics = "GET /apis/metrics.k8s.io/v1beta1/nodes"
	podsAPI     = "/api/v1/namespaces/{namespace}/pods"
	podOfSite   = "/api/v1/namespaces/default/pods/{site}"
)

// patternsIn collects the patterns in the dashboard's ServeMux, which has no method that lists them. If net/http
// changes its private types, this finds none, and the test fails for every rule below /ui/.
func patternsIn(v reflect.Value, found map[string]bool) {
	switch v.Kind() {
	case reflect.Pointer:
		patternsIn(v.Elem(), found)
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			patternsIn(element, found)
		}
	case reflect.Struct:
		if v.Type().String() == "http.pattern" {
			found[v.FieldByName("str").String()] = true
		}
		for i := range v.NumField() {
			patternsIn(v.Field(i), found)
		}
	}
}

// hubRoutes returns what the hub and its dashboard register, with single sign-on, and the fleet's API resources.
// kubernetes lists the other resources, which RBAC alone governs.
func hubRoutes(t *testing.T) (routes map[string]bool, kubernetes []string) {
	t.Helper()
	pages, err := dashboard.New(dashboard.Config{SSO: new(sso.Service)})
	checktest.NoError(t, err)
	routes = map[string]bool{"GET /metrics": true}
	for _, row := range allRows() {
		routes[row.Pattern] = true
	}
	patternsIn(reflect.ValueOf(pages).Elem().FieldByName("mux"), routes)
	_, groups, err := shared.kube.Discovery().ServerGroupsAndResources()
	checktest.NoError(t, err)
	for _, group := range groups {
		prefix := strings.Replace("GET /apis/"+group.GroupVersion+"/", "/apis/v1/", "/api/v1/", 1)
		for _, r := range group.APIResources {
			switch route := prefix + strings.Replace(r.Name, "/", "/{name}/", 1); {
			case strings.Contains(prefix, "atoll.dev/") || strings.HasPrefix(r.Name, "nodes") || r.Name == "pods":
				routes[route] = true
			case slices.Contains(r.Verbs, "list"):
				kubernetes = append(kubernetes, route)
			}
		}
	}
	return routes, kubernetes
}

func TestEveryRouteHasAScopeRule(t *testing.T) {
	routes, _ := hubRoutes(t)
	ruled := map[string]bool{}
	for _, lines := range scopeRules {
		for _, line := range lines {
			pattern, _, _ := strings.Cut(line, " > ")
			if ruled[pattern] = true; !routes[pattern] {
				t.Errorf("scopeRules has %q, which is not a route", pattern)
			}
		}
	}
	for pattern := range routes {
		if !ruled[pattern] {
			t.Errorf("%q has no rule for users who are limited to some sites: add it to scopeRules", pattern)
		}
	}
}
