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

// declaredTeams returns memberships without a role, by team.
func declaredTeams(teams []api.Team) map[string]membership {
	declared := map[string]membership{}
	for i, t := range teams {
		if sites, err := labels.Parse(t.Spec.Sites); err == nil && !slices.Contains(reserved, t.Name) {
			declared[t.Name] = membership{team: &teams[i], sites: sites}
		}
	}
	return declared
}

func newMembers(declared map[string]membership, grants []api.TeamGrant) members {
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
	declared := declaredTeams(teams)
	all := newMembers(declared, grants)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.teams = declared
	if len(all) == 0 && len(r.members) == 0 {
		return
	}
	r.members = all
	close(r.changed)
	r.changed = make(chan struct{})
}

// HasTeamGrants reports whether any TeamGrant exists.
func (r *Rules) HasTeamGrants() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.members) > 0
}

// OfTeam returns the scope of a viewer of one team. That of an undeclared team has no teams.
func (r *Rules) OfTeam(team string) Scope {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := Scope{bounded: true, teamOnly: true}
	if m, ok := r.teams[team]; ok {
		m.role = Viewer
		s.teams = []membership{m}
	}
	return s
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

// InTeam reports whether a TeamGrant gives the user any role in a team.
func (s Scope) InTeam(team string) bool { return s.TeamRole(team) > None }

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

// AppsAt returns the apps of TeamsAt.
func (s Scope) AppsAt(site labels.Set) (apps []string) {
	for _, team := range s.TeamsAt(site) {
		apps = append(apps, team.Status.Apps...)
	}
	return apps
}

// SeesTeam reports whether the user may read the Apps, Rollouts and Releases of a team. The platform's have the team "".
// Any ordinary grant shows all of them.
func (s Scope) SeesTeam(team string) bool { return !s.teamOnly || s.InTeam(team) }

// TeamView reports whether the user is in a team and has no other right to view a site with such labels.
func (s Scope) TeamView(site labels.Set) bool { return len(s.teams) > 0 && !s.Allows(View, site) }

// SeesSite reports whether the user may know of a site with such labels, if only through a team.
func (s Scope) SeesSite(site labels.Set) bool {
	return !s.bounded || s.Allows(View, site) || slices.ContainsFunc(s.teams, func(m membership) bool { return m.sites.Matches(site) })
}

// SeesApp reports whether the user may know how an app is doing at a site with such labels.
func (s Scope) SeesApp(site labels.Set, app string) bool {
	return !s.bounded || s.Allows(View, site) ||
		slices.ContainsFunc(s.teams, func(m membership) bool { return slices.Contains(m.team.Status.Apps, app) && m.sites.Matches(site) })
}

// OperatesTeam reports whether the user is an operator of some team.
func (s Scope) OperatesTeam() bool {
	return slices.ContainsFunc(s.teams, func(m membership) bool { return m.role >= Operator })
}
