package access

import (
	"context"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/atollhq/atoll/fleet/api"
)

const teamBounds = "your grants are for a team's own repository, apps and rollouts; atoll fleet whoami lists your roles"

// OfTeams reports whether a resource of the fleet's group has objects that belong to a team.
func OfTeams(resource string) bool {
	return slices.Contains([]string{"teams", "sources", "apps", "rollouts", "releases"}, resource)
}

type limitKey struct{}

func limitOf(resource string, scope Scope) string {
	return resource + " " + strings.Join(scope.Teams(), ",")
}

// WithLimit marks a request whose answer the caller limits to the objects of a scope's teams. The hub's other routes ask
// the Authorizer about the same resources, and stay closed to teams because they lack the mark.
func WithLimit(ctx context.Context, resource string, scope Scope) context.Context {
	return context.WithValue(ctx, limitKey{}, limitOf(resource, scope))
}

// forTeam reports whether a TeamGrant allows a request.
func forTeam(ctx context.Context, scope Scope, q authorizer.Attributes) bool {
	if len(scope.teams) == 0 {
		return false
	}
	resource, sub, verb := q.GetResource(), q.GetSubresource(), q.GetVerb()
	role, read := scope.TeamRole(q.GetName()), slices.Contains(readVerbs, verb)
	limited := ctx.Value(limitKey{}) == limitOf(resource, scope)
	switch {
	case q.GetAPIGroup() == api.InventoryVersion.Group:
		return limited && read && sub == "" && (resource == "sites" || resource == "appreports")
	case q.GetAPIGroup() != api.GroupName:
		return false
	case resource == "sources" && sub == "git", resource == "images" && sub == "":
		return (read && role >= Viewer) || (role >= Operator && (verb == "update" || verb == "create"))
	case read:
		return OfTeams(resource) && (sub == "" || sub == "status") && (limited || (resource == "sources" && role >= Viewer))
	}
	// Admission knows the rollout's team, and what the change does.
	steers := resource == "rollouts" && sub == "" && (verb == "update" || verb == "patch")
	return steers && scope.OperatesTeam() && (limited || !scope.teamOnly)
}

// harmless reports whether a request says nothing about the fleet: discovery, health, and questions about the caller.
func harmless(q authorizer.Attributes) bool {
	if q.IsResourceRequest() {
		return strings.HasSuffix(q.GetAPIGroup(), ".k8s.io") && strings.HasPrefix(q.GetResource(), "selfsubject")
	}
	first, _, _ := strings.Cut(strings.TrimPrefix(q.GetPath(), "/"), "/")
	return slices.Contains([]string{"api", "apis", "openapi", "version", "healthz", "livez", "readyz"}, first)
}
