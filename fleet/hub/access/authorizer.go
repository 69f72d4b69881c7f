package access

import (
	"context"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/atollhq/atoll/fleet/api"
)

// Authorizer makes the API of the hub keep to the rules. It speaks only about people who are bound by grants, and goes before RBAC.
type Authorizer struct {
	Rules *Rules
	// Source is the repository whose commits sites run. Grants give no right to any other.
	Source string
}

var readVerbs = []string{"get", "list", "watch"}

// Authorize implements authorizer.Authorizer.
func (a Authorizer) Authorize(ctx context.Context, q authorizer.Attributes) (authorizer.Decision, string, error) {
	scope, bound := a.bound(q.GetUser())
	switch {
	case !bound:
		return authorizer.DecisionNoOpinion, "", nil
	case q.IsResourceRequest() && forTeam(ctx, scope, q):
		return allow(true)
	case scope.TeamOnly() && !harmless(q):
		return authorizer.DecisionDeny, teamBounds, nil
	case !q.IsResourceRequest():
		return authorizer.DecisionNoOpinion, "", nil
	}
	read := slices.Contains(readVerbs, q.GetVerb())
	switch q.GetAPIGroup() {
	case api.InventoryVersion.Group:
		return a.sites(scope, q, read)
	case api.GroupName:
		return a.fleet(scope, q, read)
	case "", "metrics.k8s.io": // sites as nodes; their storage shows those that may be seen
		if q.GetResource() == "nodes" && read {
			return allow(scope.Anywhere(View))
		}
	}
	return authorizer.DecisionNoOpinion, "", nil
}

// ConditionsAwareAuthorize implements authorizer.Authorizer. Grants have no conditions.
func (a Authorizer) ConditionsAwareAuthorize(ctx context.Context, q authorizer.Attributes) authorizer.ConditionsAwareDecision {
	return authorizer.ConditionsAwareDecisionFromParts(a.Authorize(ctx, q))
}

// EvaluateConditions implements authorizer.Authorizer.
func (Authorizer) EvaluateConditions(
	context.Context, authorizer.ConditionsAwareDecision, authorizer.ConditionsData,
) (authorizer.Decision, string, error) {
	return authorizer.DecisionDeny, "", authorizer.ErrorConditionEvaluationNotSupported
}

// bound returns the scope of somebody whom grants bind.
func (a Authorizer) bound(who user.Info) (Scope, bool) {
	if who == nil || slices.Contains(who.GetGroups(), user.SystemPrivilegedGroup) {
		return Scope{}, false
	}
	found, loaded := a.Rules.bindings(who)
	if _, named := a.Rules.memberships(who); len(found) == 0 && !named && loaded {
		return Scope{}, false
	}
	return a.Rules.Of(who), true
}

// sites judges requests for sites. Whether the single site is one of the user's is seen where its labels are known.
func (a Authorizer) sites(scope Scope, q authorizer.Attributes, read bool) (authorizer.Decision, string, error) {
	if q.GetResource() == "appreports" && read {
		return allow(scope.Anywhere(View))
	}
	if q.GetResource() != "sites" {
		return rbacIf(scope.Everywhere(Administer))
	}
	switch sub := q.GetSubresource(); {
	case read && (sub == "" || sub == "apps"):
		return allow(scope.Anywhere(View))
	case sub != "":
		return rbacIf(scope.Everywhere(Administer))
	case q.GetVerb() == "update", q.GetVerb() == "patch":
		return allow(scope.Anywhere(Operate))
	}
	return allow(scope.Anywhere(Administer))
}

// fleet judges requests for the fleet's own kinds. Which rollouts are the user's, and what of them, is seen where the change is known.
func (a Authorizer) fleet(scope Scope, q authorizer.Attributes, read bool) (authorizer.Decision, string, error) {
	switch resource := q.GetResource(); {
	case resource == "sources" && q.GetSubresource() == "git" && q.GetName() == a.Source && givesGit(scope, read):
		return allow(true)
	case resource == "images" && givesGit(scope, read): // whoever replaces an image decides what sites run, as by a push
		return allow(true)
	case api.KindFor(resource).Access == api.AccessFleetAdmins:
		return rbacIf(scope.Everywhere(Administer))
	case read && api.KindFor(resource).Access == api.AccessViewers:
		return allow(scope.Anywhere(View))
	case read:
		return authorizer.DecisionNoOpinion, "", nil
	case resource == "rollouts" && q.GetSubresource() == "" && (q.GetVerb() == "update" || q.GetVerb() == "patch"):
		return allow(scope.Anywhere(Operate))
	}
	return rbacIf(scope.Everywhere(Operate)) // what is for all sites is not for those who are bound to some
}

// givesGit tells whether grants let somebody clone, or push. The repository tells of all sites, and what is pushed is applied on all of them with every
// right: an operator who could push would be an administrator.
func givesGit(scope Scope, read bool) bool {
	return scope.Everywhere(Administer) || read && scope.Everywhere(View)
}

const bounds = "your grants do not allow this; ask an administrator for a higher role or for more sites"

func allow(ok bool) (authorizer.Decision, string, error) {
	if ok {
		return authorizer.DecisionAllow, "by a grant", nil
	}
	return authorizer.DecisionDeny, bounds, nil
}

// rbacIf leaves it to RBAC, if ok.
func rbacIf(ok bool) (authorizer.Decision, string, error) {
	if ok {
		return authorizer.DecisionNoOpinion, "", nil
	}
	return authorizer.DecisionDeny, bounds, nil
}
