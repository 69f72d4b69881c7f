package auth

import (
	"net/http"
	"slices"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
)

func (s Roles) serveIdentity(r *http.Request, _ user.Info) (*hubapi.Identity, error) {
	who, err := s.Gate.User(r)
	if err != nil {
		return nil, route.Fail(http.StatusUnauthorized, remedy.Wrap(controlplane.ErrNobody, "log in: atoll fleet login"))
	}
	scope := s.Gate.Scope(who)
	identity := hubapi.Identity{User: who.GetName(), Groups: who.GetGroups(), Roles: scope.SiteRoles()}
	for _, team := range scope.Teams() {
		identity.Teams = append(identity.Teams, hubapi.TeamRole{Team: team, Role: scope.TeamRole(team).String()})
	}
	if scope.TeamOnly() { // the hub ignores this user's bindings
		return &identity, nil
	}
	bindings, err := s.serveList(r, who)
	if err != nil {
		return nil, err
	}
	for _, b := range bindings {
		if includes(b.Subject, who) {
			identity.HubRoles = append(identity.HubRoles, b.Role)
		}
	}
	identity.HubRoles = slices.Compact(identity.HubRoles)
	return &identity, nil
}

func includes(subject api.Subject, who user.Info) bool {
	if subject.Kind == rbacv1.GroupKind {
		return slices.Contains(who.GetGroups(), subject.Name)
	}
	return subject.Name == who.GetName()
}
