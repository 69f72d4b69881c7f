package team

import (
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/atollhq/atoll/fleet/api"
)

// kinds lists what a team may create, by API group, as Kind=resource. The list is explicit, because many namespaced
// kinds act beyond their namespace: Endpoints, Gateways, ServiceExports, ResourceClaims and those of operators.
var kinds = []struct{ group, list string }{
	{"", "ConfigMap=configmaps PersistentVolumeClaim=persistentvolumeclaims Pod=pods Secret=secrets Service=services " +
		"ServiceAccount=serviceaccounts"},
	{"apps", "DaemonSet=daemonsets Deployment=deployments ReplicaSet=replicasets StatefulSet=statefulsets"},
	{"autoscaling", "HorizontalPodAutoscaler=horizontalpodautoscalers"},
	{"batch", "CronJob=cronjobs Job=jobs"},
	{"coordination.k8s.io", "Lease=leases"},
	{"gateway.networking.k8s.io", "GRPCRoute=grpcroutes HTTPRoute=httproutes"},
	{"networking.k8s.io", "Ingress=ingresses NetworkPolicy=networkpolicies"},
	{"policy", "PodDisruptionBudget=poddisruptionbudgets"},
	{rbacv1.GroupName, "Role=roles RoleBinding=rolebindings"},
	{"snapshot.storage.k8s.io", "VolumeSnapshot=volumesnapshots"},
}

// Allows reports whether every team may create objects of a kind in its namespaces.
func Allows(kind schema.GroupKind) bool {
	for _, k := range kinds {
		if k.group == kind.Group && strings.Contains(" "+k.list, " "+kind.Kind+"=") {
			return true
		}
	}
	return false
}

func grant(verbs, group string, resources ...string) rbacv1.PolicyRule {
	return rbacv1.PolicyRule{Verbs: strings.Fields(verbs), APIGroups: []string{group}, Resources: resources}
}

const (
	readVerbs  = "get list watch"
	writeVerbs = readVerbs + " create update patch delete deletecollection"
)

func resourcesOf(list string) (resources []string) {
	for entry := range strings.FieldsSeq(list) {
		_, resource, _ := strings.Cut(entry, "=")
		resources = append(resources, resource)
	}
	return resources
}

// viewerRights leave out Secrets, as Kubernetes' own role view does.
func viewerRights(t *api.Team) (rules []rbacv1.PolicyRule) {
	for _, k := range kinds {
		resources := slices.DeleteFunc(resourcesOf(k.list), func(r string) bool { return r == "secrets" })
		rules = append(rules, grant(readVerbs, k.group, resources...))
	}
	rules = append(rules, grantedRights(t, readVerbs)...)
	return append(rules,
		grant(readVerbs, "", "endpoints", "events", "limitranges", "namespaces", "pods/log", "pods/status", "resourcequotas"),
		grant(readVerbs, "apps", "controllerrevisions"),
		grant(readVerbs, "discovery.k8s.io", "endpointslices"),
		grant(readVerbs, "events.k8s.io", "events"),
		grant(readVerbs, "metrics.k8s.io", "pods"),
	)
}

// rights are those of the team's apps and operators, and so the most that a Role of the team can hold.
func rights(t *api.Team) []rbacv1.PolicyRule {
	rules := append(viewerRights(t), grantedRights(t, "*")...)
	for _, k := range kinds {
		if k.group == rbacv1.GroupName { // "*" would include escalate and bind
			rules = append(rules, grant(writeVerbs, k.group, resourcesOf(k.list)...))
			continue
		}
		// Charts often ask for the verb "*". On ServiceAccounts that would include impersonate.
		resources := slices.DeleteFunc(resourcesOf(k.list), func(r string) bool { return r == "serviceaccounts" })
		rules = append(rules, grant("*", k.group, resources...))
	}
	return append(rules,
		grant(writeVerbs, "", "serviceaccounts"),
		grant("*", "", "events", "pods/attach", "pods/eviction", "pods/exec", "pods/log", "pods/portforward"),
		grant("*", "apps", "deployments/scale", "replicasets/scale", "statefulsets/scale"),
		grant("*", "events.k8s.io", "events"),
	)
}
