package route

import (
	"net/http"

	"k8s.io/apiserver/pkg/authentication/user"
)

// Permission is what the hub's gate demands of a user.
type Permission struct {
	Verb, Resource string // of RBAC
	// Teams also admits every user who is in a team. The handler must keep to that user's scope.
	Teams bool
	// SiteVerb, such as access.View, must also be among the user's grants at the pattern's {site}.
	SiteVerb string
}

// Check refuses an authenticated user's request with an error from Fail.
type Check func(r *http.Request, who user.Info) error

// Caller says who may call a route. Make one with the functions below.
type Caller struct {
	// User is set if the route takes a user's credentials.
	User       bool
	Permission *Permission
	// Rule describes, for the reference, what Permission does not.
	Rule string

	authenticate func(*http.Request) (user.Info, error)
	check        Check
}

// Anyone needs no credentials.
func Anyone() Caller { return Caller{Rule: "anyone"} }

// Peer is a site, a hub or another program whose proof the handler verifies.
func Peer(rule string) Caller { return Caller{Rule: rule} }

// RBAC is a user with one permission. A user who has only TeamGrants is refused.
func RBAC(verb, resource string) Caller { return permitted(Permission{Verb: verb, Resource: resource}) }

// RBACOrTeam is RBAC with Permission.Teams.
func RBACOrTeam(verb, resource string) Caller {
	return permitted(Permission{Verb: verb, Resource: resource, Teams: true})
}

// AtSite is RBAC on the resource "sites" with Permission.SiteVerb.
func AtSite(verb, siteVerb string) Caller {
	return permitted(Permission{Verb: verb, Resource: "sites", SiteVerb: siteVerb})
}

func permitted(p Permission) Caller { return Caller{User: true, Permission: &p} }

// User is a user whom authenticate admits, for a rule that one RBAC permission cannot express.
func User(rule string, authenticate func(*http.Request) (user.Info, error)) Caller {
	return Caller{User: true, Rule: rule, authenticate: authenticate}
}

// Delegated is a user whom the handler itself authenticates and authorizes, as it must if its protocol has its own
// form of refusal. The table checks nothing, and passes a nil user.
func Delegated(rule string) Caller { return Caller{User: true, Rule: rule} }

// And adds a check to a permission.
func (c Caller) And(rule string, check Check) Caller {
	c.Rule, c.check = rule, check
	return c
}

// AndInHandler documents a further rule that the handler enforces.
func (c Caller) AndInHandler(rule string) Caller { return c.And(rule, nil) }

func (c Caller) admit(r *http.Request, gate Gate) (who user.Info, err error) {
	switch {
	case c.Permission != nil:
		who, err = gate(r, *c.Permission)
	case c.authenticate != nil:
		who, err = c.authenticate(r)
	}
	if err == nil && c.check != nil {
		err = c.check(r, who)
	}
	return who, err
}
