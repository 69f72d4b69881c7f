package reach

import (
	"net/http"
	"strings"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// headerTeams lists the user's teams at the site, as TEAM=ROLE,TEAM=ROLE. A user who has nothing else comes with the
// role none, which a site of an older version refuses.
const headerTeams = "Atoll-Reach-Teams"

// teams returns the value of headerTeams for a user at a site.
func (h *Hub) teams(scope access.Scope, site string) string {
	set, ok := h.cfg.Labels(site)
	if !ok || h.cfg.RefuseTeams == nil {
		return ""
	}
	var pairs []string
	for _, t := range scope.TeamsAt(set) {
		pairs = append(pairs, t.Name+"="+scope.TeamRole(t.Name).String())
	}
	return strings.Join(pairs, ",")
}

// refuseTeam says why a user who has only teams at a site cannot make a request, or returns "".
func (h *Hub) refuseTeam(scope access.Scope, r *http.Request, site, rest string) string {
	// The site checks access to a log's namespace, but says to any caller why an app has no log.
	if set, _ := h.cfg.Labels(site); rest == failurelog.HubPath && !scope.SeesApp(set, r.URL.Query().Get("app")) {
		return "your teams have no such app"
	}
	return h.cfg.RefuseTeams(site)
}

// teamGroups returns the Kubernetes groups for a value of headerTeams, with no role above most.
func teamGroups(header string, most access.Role) (groups []string) {
	for pair := range strings.SplitSeq(header, ",") {
		name, text, _ := strings.Cut(pair, "=")
		if role, ok := access.ParseRole(text); ok && name != "" && !strings.Contains(name, ":") {
			groups = append(groups, team.Group(name, min(role, most, access.Operator).String()))
		}
	}
	return groups
}
