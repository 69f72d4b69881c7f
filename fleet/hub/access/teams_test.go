package access_test

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
)

// teamRules adds teams to rules: lea operates loyalty, the group acme views both teams, vera also has an ordinary
// grant, and ed, to whom RBAC gives a role, has grants for teams that cannot exist.
func teamRules(t *testing.T) *access.Rules {
	t.Helper()
	team := func(name, sites string) api.Team {
		return api.Team{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: api.TeamSpec{Sites: sites}, Status: api.TeamStatus{Apps: []string{name + "-app"}}}
	}
	member := func(team, role, kind, name string) api.TeamGrant {
		return api.TeamGrant{Spec: api.TeamGrantSpec{Team: team, Role: role, Subjects: []api.Subject{{Kind: kind, Name: name}}}}
	}
	r := rules(t)
	r.SetTeams([]api.Team{team("loyalty", "region=east"), team("signs", ""), team("fleet", ""), team("atoll-releases", "")}, []api.TeamGrant{
		member("loyalty", "operator", "User", "lea"), member("loyalty", "viewer", "Group", "acme"), member("signs", "viewer", "Group", "acme"),
		member("signs", "operator", "User", "vera"), member("signs", "admin", "User", "ed"),
		member("gone", "operator", "User", "ed"), member("fleet", "operator", "User", "ed"), member("atoll-releases", "operator", "User", "ed"),
	})
	return r
}

func TestTeamScopes(t *testing.T) {
	r := teamRules(t)
	both := r.Of(person("lea", "acme"))
	if got := fmt.Sprint(both.Teams(), both.TeamRole("loyalty"), both.TeamRole("signs"), both.TeamRole("")); got != "[loyalty signs] operator viewer none" {
		t.Errorf("a user in two teams: %s", got)
	}
	if !both.Bounded() || !both.TeamOnly() || both.Anywhere(access.View) || len(both.TeamsAt(labels.Set{"region": "south"})) != 1 {
		t.Errorf("a user in two teams: %s", both)
	}
	east := labels.Set{"region": "east"}
	if lea := r.Of(person("lea")); !lea.SeesApp(east, "loyalty-app") || lea.SeesApp(east, "signs-app") || lea.SeesApp(nil, "loyalty-app") || lea.String() == both.String() {
		t.Errorf("a user in one team: %s", lea)
	}
	if vera := r.Of(person("vera")); vera.TeamOnly() || !vera.Allows(access.View, labels.Set{"region": "south"}) {
		t.Errorf("a user with both kinds of grants: %s", vera)
	}
	if ed := r.Of(person("ed")); !ed.TeamOnly() || len(ed.Teams()) != 0 || ed.Anywhere(access.View) {
		t.Errorf("grants for undeclared teams: %s", ed)
	}
}

func TestAuthorizerForTeams(t *testing.T) {
	a := access.Authorizer{Rules: teamRules(t), Source: "fleet"}
	const fleet = api.GroupName
	names := map[authorizer.Decision]string{authorizer.DecisionAllow: "yes", authorizer.DecisionDeny: "no", authorizer.DecisionNoOpinion: "rbac"}
	for _, row := range []struct{ user, verb, group, resource, sub, name, want string }{
		{"lea", "update", fleet, "sources", "git", "loyalty", "yes"},
		{"lea", "create", fleet, "images", "", "loyalty", "yes"},
		{"lea", "get", fleet, "sources", "git", "signs", "yes"},
		{"lea", "update", fleet, "sources", "git", "signs", "no"},
		{"lea", "get", fleet, "sources", "git", "fleet", "no"},
		{"lea", "get", fleet, "images", "", "", "no"},
		{"lea", "update", fleet, "sources", "", "loyalty", "no"},
		{"lea", "list", fleet, "rollouts", "", "", "no"}, // without WithLimit
		{"lea", "patch", fleet, "rollouts", "", "r-1", "no"},
		{"lea", "create", fleet, "teamgrants", "", "", "no"},
		{"lea", "list", "", "secrets", "", "", "no"},
		{"lea", "impersonate", "", "users", "", "boss", "no"},
		{"lea", "create", "authentication.k8s.io", "selfsubjectreviews", "", "", "rbac"},
		{"vera", "update", fleet, "sources", "git", "signs", "yes"},
		{"ed", "get", fleet, "sources", "git", "gone", "no"},
		{"ed", "get", fleet, "sources", "git", "fleet", "no"},
		{"ed", "get", fleet, "sources", "git", "atoll-releases", "no"},
	} {
		who := person(row.user)
		if row.user == "lea" {
			who = person("lea", "acme")
		}
		q := authorizer.AttributesRecord{User: who, Verb: row.verb, APIGroup: row.group, Resource: row.resource, Subresource: row.sub, Name: row.name, ResourceRequest: true}
		if got, _, err := a.Authorize(t.Context(), q); err != nil || names[got] != row.want {
			t.Errorf("%v: %s, %v", row, names[got], err)
		}
	}
	for path, want := range map[string]string{"/apis/fleet.atoll.dev": "rbac", "/version": "rbac", "/metrics": "no", "/debug/pprof/": "no"} {
		if got, _, _ := a.Authorize(t.Context(), authorizer.AttributesRecord{User: person("lea"), Verb: "get", Path: path}); names[got] != want {
			t.Errorf("%s: %s, want %s", path, names[got], want)
		}
	}
}
