// Package access says what people may do at which sites. It is one rule set for all ways in: kubectl on the hub, the dashboard, atoll fleet,
// and kubectl on a site through the hub.
//
// Grants bind a role (viewer, operator, admin) to users and groups and to a selector of sites. Who has at least one grant may do what grants say
// and, as far as sites go, nothing else, whatever RBAC allows; who has none is judged by RBAC alone. Members of system:masters are never
// bound, so that nobody locks the fleet.
//
// TeamGrants give a role for one team's repository, apps and rollouts. A user who has only those gets nothing else, whatever RBAC allows.
//
// Until the grants are read for the first time nobody but system:masters may do anything: a hub that starts is not a hub without grants.
package access

import (
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
)

// UsersGroup is a group of everybody who has one of the hub's own tokens.
const UsersGroup = "atoll:users"

// Role is what somebody may do; a higher one may all that a lower one may.
type Role int

// The roles.
const (
	None Role = iota
	Viewer
	Operator
	Admin
)

// Verbs by which callers ask.
const (
	View       = "view"
	Operate    = "operate"
	Administer = "admin"
)

var roleNames = []string{"none", "viewer", "operator", "admin"}

// String is the role's name in a Grant.
func (r Role) String() string { return roleNames[r] }

// ParseRole reads a role's name; none is not one.
func ParseRole(name string) (Role, bool) {
	i := slices.Index(roleNames, name)
	return Role(max(i, 0)), i > 0
}

// needs is the lowest role that may do a verb. A verb that nobody knows needs the highest.
func needs(verb string) Role {
	switch verb {
	case View:
		return Viewer
	case Operate:
		return Operator
	}
	return Admin
}

// Rules are the grants as they are now.
type Rules struct {
	rbac func(who user.Info, role Role) bool

	mu      sync.Mutex
	loaded  bool
	users   map[string][]binding
	groups  map[string][]binding
	members members
	teams   map[string]membership
	changed chan struct{}
}

// binding is one grant, as far as one subject goes.
type binding struct {
	role     Role
	selector labels.Selector
	sessions []string
}

// NewRules returns rules that know no grants yet. rbac tells whether RBAC gives a role at every site.
func NewRules(rbac func(who user.Info, role Role) bool) *Rules {
	return &Rules{rbac: rbac, changed: make(chan struct{})}
}

// Set replaces all grants. One with a selector that cannot be read binds its subjects to nothing; its name is returned.
func (r *Rules) Set(grants []api.Grant) (damaged []string) {
	users, groups := map[string][]binding{}, map[string][]binding{}
	for _, g := range grants {
		role, ok := ParseRole(g.Spec.Role)
		b := binding{role: role, selector: labels.Everything(), sessions: g.Spec.Sessions}
		if g.Spec.Selector != nil {
			var err error
			if b.selector, err = metav1.LabelSelectorAsSelector(g.Spec.Selector); err != nil {
				ok = false
			}
		}
		if !ok {
			damaged = append(damaged, g.Name)
			b = binding{selector: labels.Nothing()}
		}
		for _, s := range g.Spec.Subjects {
			if s.Kind == "Group" {
				groups[s.Name] = append(groups[s.Name], b)
			} else {
				users[s.Name] = append(users[s.Name], b)
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.users, r.groups, r.loaded = users, groups, true
	close(r.changed)
	r.changed = make(chan struct{})
	return damaged
}

// Changed is closed when grants change the next time.
func (r *Rules) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// Of says what a user may do. It is the answer of this moment.
func (r *Rules) Of(who user.Info) Scope {
	if who == nil {
		return Scope{bounded: true}
	}
	if slices.Contains(who.GetGroups(), user.SystemPrivilegedGroup) {
		return Everything()
	}
	bindings, loaded := r.bindings(who)
	teams, named := r.memberships(who)
	if len(bindings) == 0 && !named && loaded {
		for role := Admin; role > None; role-- {
			if r.rbac != nil && r.rbac(who, role) {
				return Scope{everywhere: role}
			}
		}
		return Scope{}
	}
	s := Scope{bounded: true, teams: teams, teamOnly: named && len(bindings) == 0}
	for _, b := range bindings {
		if b.selector.Empty() {
			s.everywhere = max(s.everywhere, b.role)
		} else {
			s.bindings = append(s.bindings, b)
		}
	}
	return s
}

func (r *Rules) bindings(who user.Info) (found []binding, loaded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	found = append(found, r.users[who.GetName()]...)
	for _, g := range who.GetGroups() {
		found = append(found, r.groups[g]...)
	}
	return found, r.loaded
}

func (r *Rules) memberships(who user.Info) (found []membership, named bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.members.of(who)
}

// Allows tells whether a user may do something (View, Operate, Administer) at a site with such labels.
func (r *Rules) Allows(who user.Info, verb string, site labels.Set) bool {
	return r.Of(who).Allows(verb, site)
}

// Selectors returns which sites a user may see: those that one of them matches. None at all is no site.
func (r *Rules) Selectors(who user.Info) []labels.Selector { return r.Of(who).Selectors() }

// Scope is what one user may do.
type Scope struct {
	everywhere Role // at every site
	bindings   []binding
	bounded    bool
	teams      []membership
	teamOnly   bool
}

// Everything is the scope of whoever may do all.
func Everything() Scope { return Scope{everywhere: Admin} }

// Bounded tells whether grants bind the user. Of others RBAC has the last word.
func (s Scope) Bounded() bool { return s.bounded }

// Role is the highest role at a site with such labels.
func (s Scope) Role(site labels.Set) Role {
	role := s.everywhere
	for _, b := range s.bindings {
		if b.role > role && b.selector.Matches(site) {
			role = b.role
		}
	}
	return role
}

// Allows tells whether the user may do something at a site with such labels.
func (s Scope) Allows(verb string, site labels.Set) bool { return s.Role(site) >= needs(verb) }

// Everywhere tells whether the user may do something at every site there is or will be.
func (s Scope) Everywhere(verb string) bool { return s.everywhere >= needs(verb) }

// Anywhere tells whether the user may do something at some sites.
func (s Scope) Anywhere(verb string) bool {
	return s.Everywhere(verb) || slices.ContainsFunc(s.bindings, func(b binding) bool { return b.role >= needs(verb) })
}

// Selectors returns which sites the user may see: those that one of them matches.
func (s Scope) Selectors() []labels.Selector {
	if s.Everywhere(View) {
		return []labels.Selector{labels.Everything()}
	}
	var out []labels.Selector
	for _, b := range s.bindings {
		if b.role >= Viewer {
			out = append(out, b.selector)
		}
	}
	return out
}

// SiteRoles describes the user's roles at sites, such as "viewer at region=south".
func (s Scope) SiteRoles() []string {
	var roles []string
	if s.everywhere > None {
		roles = append(roles, s.everywhere.String()+" at all sites")
	}
	for _, b := range s.bindings {
		if b.role > None {
			roles = append(roles, b.role.String()+" at "+b.selector.String())
		}
	}
	return roles
}

// String is the same for scopes that allow the same.
func (s Scope) String() string {
	parts := []string{s.everywhere.String()}
	for _, b := range s.bindings {
		parts = append(parts, b.role.String()+" at "+b.selector.String())
	}
	slices.Sort(parts[1:])
	for _, m := range s.teams {
		parts = append(parts, m.String())
	}
	if s.bounded {
		parts = append(parts, "bounded")
	}
	return strings.Join(parts, "; ")
}
