package hub_test

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/route"
)

// These tests state their expectations apart from the rows, so that a wrong row cannot vouch for itself.

func allRows() (rows []route.Route) {
	for _, group := range shared.hub.Routes().Groups() {
		rows = append(rows, group.Routes...)
	}
	return rows
}

// requestTo names the site "x" in every place where a route could look for one.
func requestTo(row route.Route) *http.Request {
	path := placeholder.ReplaceAllString(row.Path(), "x")
	if strings.HasSuffix(path, "/") {
		path += "x/k8s/api"
	}
	return httptest.NewRequest(cmp.Or(row.Method(), http.MethodGet), path+"?site=x", nil)
}

func hasAnyPrefix(s string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(s, prefix) })
}

func TestRowsDeclareTheScopeThatIsTested(t *testing.T) {
	rules := map[route.Scope]scopeRule{
		route.Siteless: siteless, route.Catalogue: catalogue, route.Filtered: filtered, route.PerSite: perSite,
		route.Refused: refused, route.NeedsRole: needsRole, route.OpensAll: opensAll,
	}
	// The fleet of TestNoRouteShowsAnotherSite gives these nothing to filter; scopeRules names their tests.
	filteredElsewhere := []string{
		"GET /v1/host-updates", "GET /v1/host-updates/{name}", "POST /v1/alerts/{id}/acknowledge", "POST /v1/runs",
		"POST " + podsAPI, "GET /v1/rollouts/{name}/failures", "GET /v1/rollouts/failures", "GET /v1/site-images", "/ui/",
	}
	for _, row := range allRows() {
		if !row.Caller.User || (row.Scope == route.Filtered && slices.Contains(filteredElsewhere, row.Pattern)) {
			continue
		}
		isOfRow := func(line string) bool { return strings.HasPrefix(line+" > ", row.Pattern+" > ") }
		if !slices.ContainsFunc(scopeRules[rules[row.Scope]], isOfRow) {
			t.Errorf("%s declares the scope %q, but scopeRules tests another", row.Pattern, row.Scope)
		}
	}
}

func TestUsersRoutesRefuseAnonymousCallers(t *testing.T) {
	for _, row := range allRows() {
		if !row.Caller.User {
			continue
		}
		r := requestTo(row)
		path := map[string]string{
			"/git/": "/git/fleet/info/refs?service=git-upload-pack", "/ui/": "/ui/api/sites", "/v2/": "/v2/",
			"GET /v1/streams/services/": "/v1/streams/services/x/default/till/80",
		}[row.Pattern]
		code, body := call(t, shared.nobody, "", r.Method, cmp.Or(path, r.RequestURI), nil)
		if code != http.StatusUnauthorized {
			t.Errorf("%s: %d %.200s", row.Pattern, code, body)
		}
	}
}

func TestRoutesThatTakeTheDashboardsSession(t *testing.T) {
	for _, row := range allRows() {
		want := row.Path() == "/v1/regions" || hasAnyPrefix(row.Path(), "/sites/", "/v1/waiting", "/v1/enrol-tokens",
			"/v1/history/", "/v1/rollouts/", "/v1/site-images", "/v1/alerts", "/v1/runs", "/v1/host-updates")
		if got := shared.hub.Routes().TakesSession(requestTo(row)); got != want {
			t.Errorf("%s: got %v, want %v", row.Pattern, got, want)
		}
	}
}

func TestRoutesThatAParentRelays(t *testing.T) {
	table := shared.hub.Routes()
	relayed := []string{
		"GET /v1/sites/{site}/apps", "GET /v1/sites/{site}/rekey", "GET /v1/site-backups/{site}",
		"POST /v1/site-backups/{site}/check", "GET /v1/fleet/why", "GET /v1/releases/{release}/rendered",
	}
	for _, row := range allRows() {
		r, want := requestTo(row), slices.Contains(relayed, row.Pattern)
		if got := table.RelayedSite(r.Method, r.URL.Path, r.URL.Query()) == "x"; got != want {
			t.Errorf("%s is relayed: got %v, want %v", row.Pattern, got, want)
		}
		want = want || (row.Pattern != "GET /v1/sites/{site}/move" &&
			hasAnyPrefix(row.Path(), "/sites/", "/v1/sites/", "/v1/site-backups/", "/v1/streams/services/"))
		site, rule := table.SiteOf(r)
		if got := site == "x" && rule != route.AtParent; got != want {
			t.Errorf("%s is kept from the parent's handler: got %v, want %v", row.Pattern, got, want)
		}
	}
	for _, line := range []string{
		"GET /v1/releases/newest/rendered", "GET /v1/releases/newest/rendered?site=x&adopt=", "PUT /v1/sites/x/apps",
		"GET /v1/releases/a%2Fb/rendered?site=x", "GET /v1/sites/x/apps/", "GET /v1/sites/y/../x/apps",
	} {
		method, target, _ := strings.Cut(line, " ")
		r := httptest.NewRequest(method, target, nil)
		if site := table.RelayedSite(method, r.URL.Path, r.URL.Query()); site != "" {
			t.Errorf("%s is relayed for a viewer of %s", line, site)
		}
	}
}
