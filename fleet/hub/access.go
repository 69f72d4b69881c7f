package hub

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/pkg/remedy"
)

// rbacVerbs are what RBAC must give at sites for a role, when no grant speaks of a user.
var rbacVerbs = map[access.Role]string{access.Viewer: "list", access.Operator: "update", access.Admin: "administer"}

// rbacRole tells whether RBAC gives somebody a role at every site.
func (p *parts) rbacRole(who user.Info, role access.Role) bool {
	rules := p.gate.access()
	if rules == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // it looks into memory
	defer cancel()
	ok, err := rules.May(ctx, who, rbacVerbs[role], api.InventoryVersion.Group, "sites", "")
	return ok && err == nil
}

// maySite judges a request for one site by what is not its object. Nobody learns from the answer whether a site exists that is not theirs.
func (p *parts) maySite(who user.Info, verb, site string) error {
	scope := p.rules.Of(who)
	if !scope.Bounded() {
		return nil
	}
	if s, ok := p.sites.Remembered(site); ok && scope.Allows(verb, labels.Set(s.Labels)) {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("%w: the grants of %s do not reach site %s", errForbidden, who.GetName(), site),
		"let an administrator make a grant: atoll fleet user grant %s --role viewer --sites SELECTOR", who.GetName())
}

// requireSite wraps a handler about the site in its path.
func (p *parts) requireSite(verb, resource, may string, next func(w http.ResponseWriter, r *http.Request, who user.Info)) http.HandlerFunc {
	return p.gate.require(verb, resource, func(w http.ResponseWriter, r *http.Request, who user.Info) {
		if err := p.maySite(who, may, r.PathValue("site")); err != nil {
			httpjson.WriteProblem(w, http.StatusForbidden, err)
			return
		}
		next(w, r, who)
	})
}

// seenBy tells which sites somebody may see, for filters.
func (p *parts) seenBy(who user.Info) func(site string) bool {
	scope := p.rules.Of(who)
	return func(site string) bool {
		if !scope.Bounded() {
			return true
		}
		s, ok := p.sites.Remembered(site)
		return ok && scope.Allows(access.View, labels.Set(s.Labels))
	}
}
