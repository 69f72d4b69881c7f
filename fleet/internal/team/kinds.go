package team

import (
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/api"
)

// Grantable reports whether the platform may grant the kinds of an API group. The kinds of Kubernetes and atoll that
// Allows leaves out would undo the team's other bounds.
func Grantable(group string) bool {
	within := func(domain string) bool { return strings.HasSuffix("."+group, "."+domain) }
	return group == "autoscaling.k8s.io" || // the VerticalPodAutoscaler is an ordinary operator
		(strings.Contains(group, ".") && !slices.ContainsFunc([]string{"k8s.io", "multicluster.x-k8s.io", "atoll.dev"}, within))
}

// MayUse reports whether a team may have objects of a kind. A grant names a resource, which only the kind's definition
// maps to the kind, so MayUse accepts the whole API group of a grant and leaves the rest to RBAC.
func MayUse(t *api.Team, kind schema.GroupKind) bool {
	return Allows(kind) || slices.Contains(grantedGroups(t), kind.Group)
}

func grantedGroups(t *api.Team) (groups []string) {
	for _, name := range t.Spec.Kinds {
		groups = append(groups, schema.ParseGroupResource(name).Group)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

func grantedRights(t *api.Team, verbs string) (rules []rbacv1.PolicyRule) {
	for _, name := range t.Spec.Kinds {
		r := schema.ParseGroupResource(name)
		rules = append(rules, grant(verbs, r.Group, r.Resource))
	}
	return rules
}

// NotGranted is the problem with a custom kind that the team lacks. definition is the name of the kind's
// CustomResourceDefinition, or "" if that is not known.
func NotGranted(t *api.Team, kind schema.GroupKind, definition string) Problem {
	if definition == "" {
		guess, _ := meta.UnsafeGuessKindToResource(kind.WithVersion(""))
		definition = guess.GroupResource().String()
	}
	return Problem{[]string{"kind"}, kind.Kind + " is not granted to team " + t.Name,
		"ask the platform team to add " + definition + " to teams." + t.Name + ".kinds in fleet.yaml"}
}
