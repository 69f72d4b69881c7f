package access

import (
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/atollhq/atoll/fleet/api"
)

const teamBounds = "your grants are for a team's own repository, apps and rollouts; atoll fleet whoami lists your roles"

// forTeam reports whether a TeamGrant allows a request.
func forTeam(scope Scope, q authorizer.Attributes) bool {
	if q.GetAPIGroup() != api.GroupName {
		return false
	}
	role, read := scope.TeamRole(q.GetName()), slices.Contains(readVerbs, q.GetVerb())
	switch q.GetResource() + "/" + q.GetSubresource() {
	case "sources/git", "images/":
		return read && role >= Viewer || role >= Operator && (q.GetVerb() == "update" || q.GetVerb() == "create")
	}
	return false
}

// harmless reports whether a request says nothing about the fleet: discovery, health, and questions about the caller.
func harmless(q authorizer.Attributes) bool {
	if q.IsResourceRequest() {
		return strings.HasSuffix(q.GetAPIGroup(), ".k8s.io") && strings.HasPrefix(q.GetResource(), "selfsubject")
	}
	first, _, _ := strings.Cut(strings.TrimPrefix(q.GetPath(), "/"), "/")
	return slices.Contains([]string{"api", "apis", "openapi", "version", "healthz", "livez", "readyz"}, first)
}
