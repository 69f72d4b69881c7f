package hub_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
)

// teamRules has every route that answers a team's user. The value is a request, in the form of scopeRules, whose answer
// must show something of the team's own; it is empty for a route that answers with nothing about the fleet.
var teamRules = map[string]string{
	"GET /v1/whoami":                   "GET /v1/whoami",
	"GET /v1/status":                   "GET /v1/status",
	"GET /v1/alerts":                   "GET /v1/alerts",
	"GET /v1/apps/{app}/sites":         "GET /v1/apps/points/sites",
	"GET /v1/sites/{site}/apps":        "GET /v1/sites/{site}/apps",
	"GET /v1/fleet/why":                "GET /v1/fleet/why?site={site}",
	"GET /v1/rollouts/{name}/failures": "GET /v1/rollouts/{release}-points/failures",
	"GET /v1/rollouts/{name}/images":   "",
	"GET /v1/rollouts/failure-log":     "",
	"GET /v1/secrets/recipient":        "GET /v1/secrets/recipient",
	"GET /v1/images":                   "",
	"GET /v1/recordings":               "", // of the user's own sessions
	"GET /v1/recordings/{id}":          "",
	"/git/":                            "GET /git/loyalty/info/refs?service=git-upload-pack",
	"/sites/":                          "GET /sites/{site}/k8s/api/v1/namespaces/loyalty/pods",
	"/v2/":                             "",

	"GET /v1/releases/{release}/rendered": "GET /v1/releases/{release}/rendered",

	"GET /ui/api/session":                  "GET /ui/api/session",
	"GET /ui/api/board":                    "GET /ui/api/board",
	"GET /ui/api/alerts":                   "GET /ui/api/alerts",
	"GET /ui/api/sites":                    "GET /ui/api/sites",
	"GET /ui/api/sites/{name}":             "GET /ui/api/sites/{site}",
	"GET /ui/api/sites/{name}/apps/{app}":  "GET /ui/api/sites/{site}/apps/points",
	"GET /ui/api/sources":                  "GET /ui/api/sources",
	"GET /ui/api/apps/{name}":              "GET /ui/api/apps/points",
	"GET /ui/api/releases/{name}/changes":  "GET /ui/api/releases/{release}/changes",
	"POST /ui/api/rollouts/{name}":         "", // see TestATeamSteersItsOwnRollouts
	"GET /ui/api/rollouts/{name}/refusals": "", // likewise
	"GET /ui/events":                       "GET /ui/events?poll",

	fleetAPI + "teams":                  fleetAPI + "teams",
	fleetAPI + "sources":                fleetAPI + "sources",
	fleetAPI + "sources/{name}/status":  fleetAPI + "sources/loyalty/status",
	fleetAPI + "apps":                   fleetAPI + "apps",
	fleetAPI + "apps/{name}/status":     fleetAPI + "apps/points/status",
	fleetAPI + "rollouts":               fleetAPI + "rollouts",
	fleetAPI + "rollouts/{name}/status": fleetAPI + "rollouts/{release}-points/status",
	fleetAPI + "releases":               fleetAPI + "releases",
	fleetAPI + "releases/{name}/status": fleetAPI + "releases/{release}/status",
	sitesAPI + "sites":                  sitesAPI + "sites",
	sitesAPI + "appreports":             sitesAPI + "appreports",
}

// A route that answers a team's user otherwise than an anonymous caller, and does not refuse, needs a line in teamRules.
func TestNoRouteShowsAnotherTeam(t *testing.T) {
	fleet := openAccessFleet(t)
	defer fleet.removeTeams()
	users := []*person{
		teamMember(t, "routes-operator", "operator", "", "loyalty"),
		teamMember(t, "routes-with-role", "viewer", "cluster-admin", "loyalty", "undeclared", "fleet"),
	}
	fleet.platform.commit("hush, a halt rule", map[string]string{"fleet.yaml": twoTeams + "strategy: {halt: {failures: 1}}\n"})
	awaitRollout(t, fleet.platform.release(), api.RolloutDone)
	fleet.own.commit("loyalty fails", map[string]string{"points/a.yaml": teamMap("points", "broken")})
	fleet.shop.mu.Lock()
	fleet.shop.sick["points"] = "points has no database"
	fleet.shop.mu.Unlock()
	f := twoRegions{release: fleet.own.release()}
	awaitRollout(t, f.release+"-points", api.RolloutHalted)
	users[0].await("/v1/alerts", "RolloutHalted")
	routes, kubernetes := hubRoutes(t)
	anonymous := &person{t: t}
	anonymous.openBrowser()
	for _, p := range users {
		for pattern, line := range teamRules {
			if !routes[pattern] {
				t.Errorf("teamRules has %q, which is not a route", pattern)
			}
			if line == "" {
				continue
			}
			eventually(t, line+" shows the team's own", func() string {
				code, body := f.ask(t, p, line, ownSite)
				checkNothingForeign(t, line, body)
				own := strings.Contains(body, "points") || strings.Contains(body, "loyalty") || strings.Contains(body, ownSite) || strings.Contains(body, "refs/heads/main")
				if code != http.StatusOK || !own {
					return body + " " + http.StatusText(code)
				}
				return ""
			})
		}
		lines := kubernetes
		for _, some := range scopeRules {
			lines = append(lines, some...)
		}
		for _, line := range lines {
			pattern, _, _ := strings.Cut(line, " > ")
			if pattern == "GET /ui/events" { // never ends
				continue
			}
			for _, site := range []string{ownSite, otherSite} {
				if site == otherSite && !strings.Contains(line, "{site}") {
					continue
				}
				code, body := f.ask(t, p, line, site)
				if site == otherSite {
					if _, unknown := f.ask(t, p, line, noSite); body != strings.ReplaceAll(unknown, noSite, otherSite) && !strings.Contains(line, "{recording}") {
						t.Errorf("%s tells %s that another team's site exists: %.300s", line, p.token.User, body)
					}
					continue
				}
				if _, ruled := teamRules[pattern]; !ruled && code != http.StatusForbidden {
					if public, _ := f.ask(t, anonymous, line, site); public != code {
						t.Errorf("%q has no rule for teams, and answers %s: add it to teamRules, or refuse teams: %d %.300s", line, p.token.User, code, body)
					}
					continue
				}
				checkNothingForeign(t, line, strings.NewReplacer(`"till"`, "", `\"till\"`, "", " till", "").Replace(body)) // the request's own words
			}
		}
	}
}
