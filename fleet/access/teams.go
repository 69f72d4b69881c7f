package access

import (
	"cmp"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
)

// reserved are the platform's repositories. A Team object of such a name, which only a hand could make, gives nothing.
var reserved = []string{"fleet", "atoll-releases"}

// membership is a user's role in one team that fleet.yaml declares.
type membership struct {
	team  *api.Team
	sites labels.Selector
	role  Role
}

// members holds the TeamGrants by subject. A grant for an undeclared team has an entry without a team: the grant gives
// nothing, but still keeps RBAC from deciding for its subjects.
type members map[api.Subject][]membership

func newMembers(teams []api.Team, grants []api.TeamGrant) members {
	declared := map[string]membership{}
	for i, t := range teams {
		if sites, err := labels.Parse(t.Spec.Sites); err == nil && !slices.Contains(reserved, t.Name) {
			declared[t.Name] = membership{team: &teams[i], sites: sites}
		}
	}
	all := members{}
	for _, g := range grants {
		var m membership
		if role, _ := ParseRole(g.Spec.Role); role == Viewer || role == Operator {
			m = declared[g.Spec.Team]
			m.role = role
		}
		for _, s := range g.Spec.Subjects {
			if s.Kind != "Group" {
				s.Kind = "User"
			}
			all[s] = append(all[s], m)
		}
	}
	return all
}

// of returns a user's highest role in each team, sorted by team, and whether any TeamGrant names the user.
func (all members) of(who user.Info) (found []membership, named bool) {
	if len(all) == 0 {
		return nil, false
	}
	found = append(found, all[api.Subject{Kind: "User", Name: who.GetName()}]...)
	for _, group := range who.GetGroups() {
		found = append(found, all[api.Subject{Kind: "Group", Name: group}]...)
	}
	named = len(found) > 0
	found = slices.DeleteFunc(found, func(m membership) bool { return m.team == nil })
	slices.SortFunc(found, func(a, b membership) int {
		return cmp.Or(cmp.Compare(a.team.Name, b.team.Name), cmp.Compare(b.role, a.role))
	})
	return slices.CompactFunc(found, func(a, b membership) bool { return a.team == b.team }), named
}

func (m membership) String() string {
	return fmt.Sprintf("%s of team %s at %q with %q and %q", m.role, m.team.Name, m.sites, m.team.Status.Apps, m.team.Spec.Variables)
}

// SetTeams replaces all teams and their grants. The caller must not change teams afterwards.
func (r *Rules) SetTeams(teams []api.Team, grants []api.TeamGrant) {
	all := newMembers(teams, grants)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(all) == 0 && len(r.members) == 0 {
		return
	}
	r.members = all
	close(r.changed)
	r.changed = make(chan struct{})
}

// Teams returns the sorted names of the declared teams in which a TeamGrant gives the user a role.
func (s Scope) Teams() []string {
	var names []string
	for _, m := range s.teams {
		names = append(names, m.team.Name)
	}
	return names
}

// TeamRole returns the role that TeamGrants give the user in a team. Ordinary grants and RBAC do not count.
func (s Scope) TeamRole(team string) Role {
	if i := slices.IndexFunc(s.teams, func(m membership) bool { return m.team.Name == team }); i >= 0 {
		return s.teams[i].role
	}
	return None
}

// TeamOnly reports whether the user has TeamGrants and no ordinary Grant. RBAC gives such a user nothing.
func (s Scope) TeamOnly() bool { return s.teamOnly }

// TeamsAt returns the user's teams that may run apps at a site with such labels. The caller must not change them.
func (s Scope) TeamsAt(site labels.Set) []*api.Team {
	var teams []*api.Team
	for _, m := range s.teams {
		if m.sites.Matches(site) {
			teams = append(teams, m.team)
		}
	}
	return teams
}

// OwnsApp reports whether an app of the newest release belongs to one of the user's teams.
func (s Scope) OwnsApp(app string) bool {
	return slices.ContainsFunc(s.teams, func(m membership) bool { return slices.Contains(m.team.Status.Apps, app) })
}
