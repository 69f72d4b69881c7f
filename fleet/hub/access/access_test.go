package access_test

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
)

func grant(role string, selector *metav1.LabelSelector, subjects ...api.Subject) api.Grant {
	return api.Grant{ObjectMeta: metav1.ObjectMeta{Name: role}, Spec: api.GrantSpec{Role: role, Selector: selector, Subjects: subjects}}
}

func region(name string) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: map[string]string{"region": name}}
}

func person(name string, groups ...string) user.Info {
	return &user.DefaultInfo{Name: name, Groups: groups}
}

// rules has a grant of every kind; RBAC gives ed the role of an operator.
func rules(t *testing.T) *access.Rules {
	t.Helper()
	r := access.NewRules(func(who user.Info, role access.Role) bool { return who.GetName() == "ed" && role <= access.Operator })
	damaged := r.Set([]api.Grant{
		grant("viewer", region("south"), api.Subject{Kind: "User", Name: "vera"}, api.Subject{Kind: "User", Name: "mix"}),
		grant("operator", region("south"), api.Subject{Kind: "Group", Name: "ops"}),
		grant("admin", nil, api.Subject{Kind: "User", Name: "boss"}),
		grant("admin", region("east"), api.Subject{Kind: "User", Name: "mix"}),
		grant("king", nil, api.Subject{Kind: "User", Name: "broken"}),
		grant("viewer", &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "a", Operator: "Near"}}}, api.Subject{Kind: "User", Name: "broken"}),
	})
	if len(damaged) != 2 {
		t.Errorf("damaged grants: %v", damaged)
	}
	return r
}

func TestWhoMayWhatWhere(t *testing.T) {
	r := rules(t)
	for _, row := range []struct {
		name       string
		who        user.Info
		south      string // roles at a site of that region
		east, none string
		selectors  string
	}{
		{"a viewer of one region", person("vera"), "viewer", "none", "none", "[region=south]"},
		{"an operator by group", person("olaf", "ops"), "operator", "none", "none", "[region=south]"},
		{"an admin of all", person("boss"), "admin", "admin", "admin", "[]"},
		{"another role in another region", person("mix"), "viewer", "admin", "none", "[region=south region=east]"},
		{"a group on top", person("vera", "ops"), "operator", "none", "none", "[region=south region=south]"},
		{"damaged grants bind to nothing", person("broken"), "none", "none", "none", "[ ]"},
		{"nobody's grant, RBAC's word", person("ed"), "operator", "operator", "operator", "[]"},
		{"nobody at all", person("zoe"), "none", "none", "none", "no sites"},
		{"a user named like a group", person("ops"), "none", "none", "none", "no sites"},
		{"whoever may do everything", person("vera", user.SystemPrivilegedGroup), "admin", "admin", "admin", "[]"},
		{"no user", nil, "none", "none", "none", "no sites"},
	} {
		t.Run(row.name, func(t *testing.T) {
			scope := r.Of(row.who)
			for set, want := range map[string]string{"south": row.south, "east": row.east, "": row.none} {
				site := labels.Set{"region": set}
				if got := scope.Role(site).String(); got != want {
					t.Errorf("at %q: %s, want %s", set, got, want)
				}
				role, _ := access.ParseRole(want)
				for verb, needs := range map[string]access.Role{access.View: access.Viewer, access.Operate: access.Operator, access.Administer: access.Admin, "dance": access.Admin} {
					if got := r.Allows(row.who, verb, site); got != (role >= needs) {
						t.Errorf("%s at %q: %t", verb, set, got)
					}
				}
			}
			if row.name == "damaged grants bind to nothing" || row.selectors == "no sites" {
				for _, s := range r.Selectors(row.who) {
					if s.Matches(labels.Set{"region": "south"}) || s.Empty() {
						t.Errorf("sees sites of %s", s)
					}
				}
				return
			}
			if got := fmt.Sprint(r.Selectors(row.who)); got != row.selectors {
				t.Errorf("sees %s, want %s", got, row.selectors)
			}
		})
	}
}

// Before the grants are known nobody gets what they may take away.
func TestNothingBeforeGrantsAreRead(t *testing.T) {
	r := access.NewRules(func(user.Info, access.Role) bool { return true })
	if r.Allows(person("vera"), access.View, labels.Set{}) {
		t.Error("somebody sees a site")
	}
	if !r.Allows(person("root", user.SystemPrivilegedGroup), access.Administer, labels.Set{}) {
		t.Error("the system itself is bound")
	}
	changed := r.Changed()
	r.Set(nil)
	select {
	case <-changed:
	default:
		t.Error("the change is not told")
	}
	if !r.Allows(person("vera"), access.Administer, labels.Set{}) {
		t.Error("without grants RBAC does not decide")
	}
}

func TestAuthorizer(t *testing.T) {
	a := access.Authorizer{Rules: rules(t), Source: "fleet"}
	const sites, fleet = "inventory.atoll.dev", "fleet.atoll.dev"
	names := map[authorizer.Decision]string{authorizer.DecisionAllow: "yes", authorizer.DecisionDeny: "no", authorizer.DecisionNoOpinion: "rbac"}
	vera, olaf, boss, ed := person("vera"), person("olaf", "ops"), person("boss"), person("ed")
	for _, row := range []struct {
		who                   user.Info
		verb, group, resource string
		sub, name, want       string
	}{
		{vera, "list", sites, "sites", "", "", "yes"},
		{vera, "get", sites, "sites", "apps", "a", "yes"},
		{vera, "patch", sites, "sites", "", "a", "no"},
		{vera, "patch", sites, "sites", "status", "a", "no"},
		{vera, "delete", sites, "sites", "", "a", "no"},
		{vera, "create", sites, "sites", "enrolment", "", "no"},
		{vera, "list", fleet, "releases", "", "", "yes"},
		{vera, "list", fleet, "sources", "", "", "rbac"},
		{vera, "list", fleet, "receivers", "", "", "no"},
		{boss, "list", fleet, "receivers", "", "", "rbac"},
		{vera, "list", fleet, "grants", "", "", "rbac"},
		{vera, "get", fleet, "sources", "git", "fleet", "rbac"},
		{vera, "update", fleet, "sources", "git", "fleet", "no"},
		{vera, "get", fleet, "images", "", "till", "rbac"},
		{vera, "create", fleet, "images", "", "till", "no"},
		{olaf, "create", fleet, "images", "", "till", "no"},
		{boss, "create", fleet, "images", "", "till", "yes"},
		{vera, "create", fleet, "usertokens", "", "", "no"},
		{vera, "create", fleet, "grants", "", "", "no"},
		{vera, "patch", fleet, "rollouts", "", "r-south", "no"},
		{vera, "list", "", "nodes", "", "", "yes"},
		{vera, "list", "metrics.k8s.io", "nodes", "", "", "yes"},
		{vera, "delete", "", "nodes", "", "a", "rbac"},
		{vera, "list", "", "secrets", "", "", "rbac"},
		{olaf, "patch", sites, "sites", "", "a", "yes"},
		{olaf, "create", sites, "sites", "", "", "no"},
		{olaf, "patch", fleet, "rollouts", "", "r-south", "yes"},
		{olaf, "patch", fleet, "rollouts", "status", "r-south", "no"},
		{olaf, "deletecollection", fleet, "rollouts", "", "", "no"},
		{boss, "create", sites, "sites", "", "", "yes"},
		{boss, "patch", fleet, "rollouts", "", "r-all", "yes"},
		{boss, "create", fleet, "grants", "", "", "rbac"},
		{boss, "update", fleet, "sources", "git", "fleet", "yes"},
		{boss, "get", fleet, "sources", "git", "another", "rbac"},
		{boss, "update", fleet, "sources", "", "fleet", "rbac"},
		{person("mix"), "update", fleet, "sources", "git", "fleet", "no"},
		{ed, "patch", sites, "sites", "", "a", "rbac"},
		{ed, "patch", fleet, "rollouts", "", "r-all", "rbac"},
		{person("vera", user.SystemPrivilegedGroup), "delete", sites, "sites", "", "a", "rbac"},
	} {
		q := authorizer.AttributesRecord{User: row.who, Verb: row.verb, APIGroup: row.group, Resource: row.resource, Subresource: row.sub, Name: row.name, ResourceRequest: true}
		got, _, err := a.Authorize(t.Context(), q)
		if err != nil || names[got] != row.want {
			t.Errorf("%s %s %s/%s %s: %s, %v, want %s", row.who.GetName(), row.verb, row.resource, row.sub, row.name, names[got], err, row.want)
		}
	}
}
