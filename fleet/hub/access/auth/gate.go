// Package auth authenticates, authorizes and audits the callers of the hub's routes outside the Kubernetes API.
//
// It uses the API server's own authenticator and RBAC, so a credential means the same on every route. Grants can
// restrict a user further, to some sites.
package auth

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
)

// ErrForbidden means that an authenticated user lacks a permission.
var ErrForbidden = errors.New("not allowed")

// Gate checks requests against RBAC and grants.
type Gate struct {
	access func() *controlplane.Access
	site   func(name string) (*api.Site, bool)
	rules  *access.Rules
}

// NewGate returns a gate. apiAccess returns nil until the API server is configured; site looks up a site in memory.
func NewGate(apiAccess func() *controlplane.Access, site func(name string) (*api.Site, bool)) *Gate {
	g := &Gate{access: apiAccess, site: site}
	g.rules = access.NewRules(g.rbacRole)
	return g
}

// Rules returns the grants that the gate enforces.
func (g *Gate) Rules() *access.Rules { return g.rules }

// Scope returns the sites that a user's grants reach.
func (g *Gate) Scope(who user.Info) access.Scope { return g.rules.Of(who) }

// User authenticates a request by client certificate, bearer token, or a token sent as a basic-auth password, as git
// does.
func (g *Gate) User(r *http.Request) (user.Info, error) {
	access := g.access()
	if access == nil {
		return nil, errors.New("the hub is starting")
	}
	// The authenticator removes the credentials from the request, and the API server may still need them.
	r = r.Clone(r.Context())
	if _, password, ok := r.BasicAuth(); ok {
		r.Header.Set("Authorization", "Bearer "+password)
	}
	return access.Who(r)
}

// May asks RBAC about a resource of the fleet's API groups. Errors: ErrForbidden.
func (g *Gate) May(ctx context.Context, who user.Info, verb, resource, name string) error {
	group := api.GroupName
	if strings.HasPrefix(resource, "sites") {
		group = api.InventoryVersion.Group
	}
	ok, err := g.access().May(ctx, who, verb, group, resource, name)
	if err != nil {
		return fmt.Errorf("ask whether %s may %s %s: %w", who.GetName(), verb, resource, err)
	}
	if !ok {
		role := "atoll-fleet-editor"
		level := api.KindFor(resource).Access
		if level == api.AccessAdminRole || level == api.AccessFleetAdmins || resource == "usertokens" || verb == "administer" {
			role = "atoll-fleet-admin"
		}
		refusal := fmt.Errorf("%w: %s may not %s %s %s", ErrForbidden, who.GetName(), verb, resource, name)
		scope := g.Scope(who)
		if scope.TeamOnly() {
			return remedy.Wrap(refusal, "ask the platform team: your grants cover only your teams' own apps, which `atoll fleet whoami` lists")
		}
		if scope.Bounded() && !scope.Everywhere(access.View) {
			return remedy.Wrap(refusal, "ask an administrator: your grants cover only some sites, and binding a role such as %s "+
				"would show you every site, in the repository and the registry", role)
		}
		return remedy.Wrap(refusal, "let an administrator grant a role: atoll fleet user grant %s --role %s", who.GetName(), role)
	}
	return nil
}

// Authenticate is User with an error for the caller of a route.
func (g *Gate) Authenticate(r *http.Request) (user.Info, error) {
	who, err := g.User(r)
	if err != nil {
		return nil, route.Challenge(remedy.Wrap(controlplane.ErrNobody, "log in: atoll fleet login"))
	}
	return who, nil
}

// Admit implements route.Gate.
func (g *Gate) Admit(r *http.Request, p route.Permission) (user.Info, error) {
	who, err := g.Authenticate(r)
	if err != nil {
		return nil, err
	}
	inTeam := p.Teams && g.rules.HasTeamGrants() && len(g.Scope(who).Teams()) > 0
	if !inTeam {
		err = g.May(r.Context(), who, p.Verb, p.Resource, "")
	}
	if err == nil && p.SiteVerb != "" {
		err = g.MaySite(who, p.SiteVerb, r.PathValue("site"))
	}
	if errors.Is(err, ErrForbidden) {
		return nil, route.Fail(http.StatusForbidden, err)
	}
	return who, err
}

// rbacVerbs are the verbs on sites that give a role to a user who has no grant.
var rbacVerbs = map[access.Role]string{access.Viewer: "list", access.Operator: "update", access.Admin: "administer"}

// rbacRole reports whether RBAC gives a user a role at every site.
func (g *Gate) rbacRole(who user.Info, role access.Role) bool {
	rules := g.access()
	if rules == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // RBAC answers from memory
	defer cancel()
	ok, err := rules.May(ctx, who, rbacVerbs[role], api.InventoryVersion.Group, "sites", "")
	return ok && err == nil
}

// MaySite checks a user's grants for one site. The error does not reveal whether a site outside those grants exists.
func (g *Gate) MaySite(who user.Info, verb, site string) error {
	scope := g.rules.Of(who)
	if !scope.Bounded() {
		return nil
	}
	if s, ok := g.site(site); ok && scope.Allows(verb, labels.Set(s.Labels)) {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("%w: the grants of %s do not reach site %s", ErrForbidden, who.GetName(), site),
		"let an administrator make a grant: atoll fleet user grant %s --role viewer --sites SELECTOR", who.GetName())
}

// MaySeeSite is MaySite for access.View, and also admits a user whose team may run apps at a site of this hub.
func (g *Gate) MaySeeSite(who user.Info, site string) error {
	scope := g.rules.Of(who)
	if s, ok := g.site(site); ok && scope.TeamView(s.Labels) && scope.SeesSite(s.Labels) {
		return teamview.InRegion(s)
	}
	if scope.TeamOnly() {
		return remedy.Wrap(fmt.Errorf("%w: the teams of %s have no site %s", ErrForbidden, who.GetName(), site), "see atoll fleet site list")
	}
	return g.MaySite(who, access.View, site)
}

// VisibleApps returns a filter for the apps whose state at a site a user may view.
func (g *Gate) VisibleApps(who user.Info) func(site, app string) bool {
	scope := g.rules.Of(who)
	return func(site, app string) bool {
		if !scope.Bounded() {
			return true
		}
		s, ok := g.site(site)
		return ok && scope.SeesApp(s.Labels, app)
	}
}

// VisibleSites returns a filter for the sites that a user may view.
func (g *Gate) VisibleSites(who user.Info) func(site string) bool {
	scope := g.rules.Of(who)
	return func(site string) bool {
		if !scope.Bounded() {
			return true
		}
		s, ok := g.site(site)
		return ok && scope.Allows(access.View, labels.Set(s.Labels))
	}
}
