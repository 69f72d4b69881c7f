package apply

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	ssautils "github.com/fluxcd/pkg/ssa/utils"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	psa "k8s.io/pod-security-admission/api"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/prose"
)

// Confine applies a team's guard without its RoleBindings, and waits until the rest is in force, so that nobody has
// rights in a namespace that has no limits yet. The remark names pods that run there and could not start again.
func Confine(ctx context.Context, c *cluster.Cluster, t *api.Team, objects []*unstructured.Unstructured) (remark string, err error) {
	if remark, err = inheritedPods(ctx, c, t); err != nil {
		return "", err
	}
	var limits []*unstructured.Unstructured
	for _, o := range objects {
		if o.GetKind() != "RoleBinding" {
			limits = append(limits, o.DeepCopy())
		}
	}
	if _, err := Objects(ctx, c, limits, Policy{}); err != nil {
		return "", err
	}
	if err := AwaitBriefly(ctx, c, limits, quotaPending); err != nil {
		return "", err
	}
	if err := awaitPolicy(ctx, c, t); err != nil {
		return "", err
	}
	return remark, unpublishRevoked(ctx, c, t)
}

// unpublishRevoked deletes what a team's apps publish on a host or a port that the team has lost. Admission judges only
// writes, so the team would keep the traffic, even against the next owner.
func unpublishRevoked(ctx context.Context, c *cluster.Cluster, t *api.Team) error {
	const gateway = "gateway.networking.k8s.io"
	for kind, group := range map[string]string{"Service": "", "Ingress": "networking.k8s.io", "HTTPRoute": gateway, "GRPCRoute": gateway} {
		var list unstructured.UnstructuredList
		list.SetGroupVersionKind(schema.GroupVersionKind{Group: group, Version: "v1", Kind: kind + "List"})
		err := c.Client.List(ctx, &list, client.MatchingLabels{api.LabelTeam: t.Name})
		for _, o := range list.Items {
			if slices.Contains(t.Spec.Namespaces, o.GetNamespace()) && !team.MayPublish(t, &o) {
				err = errors.Join(err, client.IgnoreNotFound(c.Client.Delete(ctx, &o)))
			}
		}
		if client.IgnoreNotFound(err) != nil && !meta.IsNoMatchError(err) {
			return fmt.Errorf("remove each %s of team %s on a revoked host or port: %w", kind, t.Name, err)
		}
	}
	return nil
}

// inheritedPods checks the pods that are older than the namespace's Pod Security label, which Kubernetes leaves running.
func inheritedPods(ctx context.Context, c *cluster.Cluster, t *api.Team) (remark string, err error) {
	var unrestricted []string
	for _, namespace := range t.Spec.Namespaces {
		var pods corev1.PodList
		if err := c.Client.List(ctx, &pods, client.InNamespace(namespace)); err != nil {
			return "", fmt.Errorf("list the pods in namespace %s: %w", namespace, err)
		}
		for _, p := range pods.Items {
			if p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
				continue
			}
			name, pod := namespace+"/"+p.Name, &corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec}
			if why := team.PodViolation(psa.LevelBaseline, pod); why != "" {
				return "", fmt.Errorf("team %s could reach the node through pod %s; remove the pod, or give the team another namespace: %s", t.Name, name, why)
			}
			if team.PodViolation(psa.LevelRestricted, pod) != "" {
				unrestricted = append(unrestricted, name)
			}
		}
	}
	if len(unrestricted) == 0 {
		return "", nil
	}
	return "these pods break Pod Security restricted, and cannot be created again as they are: " + prose.Some(unrestricted, 3), nil
}

// quotaPending waits for the quota controller, because admission enforces a quota's status and not its spec.
func quotaPending(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) (reason string, err error) {
	if o.GetKind() != "ResourceQuota" {
		return "", nil
	}
	var quota corev1.ResourceQuota
	if err := c.Client.Get(ctx, client.ObjectKeyFromObject(o), &quota); err != nil || equality.Semantic.DeepEqual(quota.Spec.Hard, quota.Status.Hard) {
		return "", err
	}
	return cluster.RefOf(o).String() + " is not in force yet", nil
}

// AwaitTeam returns nil once the API server enforces the admission policy of the client's team, and knows the team's
// rights. It returns nil at once for the site's own client.
func AwaitTeam(ctx context.Context, c *cluster.Cluster) error {
	if c.Team == "" {
		return nil
	}
	live, err := c.Site().Get(ctx, admissionv1.SchemeGroupVersion.WithKind("ValidatingAdmissionPolicy"), "", team.PolicyName(c.Team))
	if err != nil {
		return fmt.Errorf("read the admission policy of team %s: %w", c.Team, err)
	}
	var t *api.Team
	if live != nil {
		if t, err = team.Guarded(live.Object); err != nil {
			return err
		}
	}
	if t == nil {
		return &blockedError{fmt.Sprintf("team %s has no admission policy at this site; see the app %s", c.Team, team.GuardApp(c.Team))}
	}
	return awaitPolicy(ctx, c, t)
}

func awaitPolicy(ctx context.Context, c *cluster.Cluster, t *api.Team) error {
	var probes []*unstructured.Unstructured
	for _, namespace := range t.Spec.Namespaces {
		probes = append(probes, cluster.Ref{Version: "v1", Kind: "ConfigMap", Namespace: namespace, Name: team.ProbeName}.Object())
	}
	return AwaitBriefly(ctx, c, probes, func(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) (string, error) {
		err := c.Client.Create(ctx, o.DeepCopy(), client.DryRunAll)
		switch text := fmt.Sprint(err); {
		case strings.Contains(text, team.ProbeAnswer(t)):
			return "", nil
		case strings.Contains(text, "cannot impersonate"):
			return "", fmt.Errorf("the agent may not impersonate team %s; grant its ServiceAccount the verb impersonate on users and groups: %w", t.Name, err)
		case err != nil && !apierrors.IsForbidden(err) && !apierrors.IsNotFound(err) && !apierrors.IsAlreadyExists(err):
			return "", fmt.Errorf("test the admission policy of team %s: %w", t.Name, err)
		}
		return fmt.Sprintf("the admission policy or the rights of team %s are not in force in namespace %s yet", t.Name, o.GetNamespace()), nil
	})
}

// PodRanges returns the address ranges of the nodes' pods, sorted.
func PodRanges(ctx context.Context, c *cluster.Cluster) (ranges []string, err error) {
	var nodes corev1.NodeList
	if err := c.Client.List(ctx, &nodes, &client.ListOptions{Raw: &metav1.ListOptions{ResourceVersion: "0"}}); err != nil {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	for _, node := range nodes.Items {
		ranges = append(ranges, node.Spec.PodCIDRs...)
	}
	slices.Sort(ranges)
	return slices.Compact(ranges), nil
}

// AllowOutside lets a team's pods connect to every address outside the pod ranges, by a rule in the guard's
// NetworkPolicies. Without ranges it adds nothing, since the rule would open the whole pod network.
func AllowOutside(objects []*unstructured.Unstructured, podRanges []string) (remark string) {
	except := map[bool][]any{}
	for _, text := range podRanges {
		if prefix, err := netip.ParsePrefix(text); err == nil {
			except[prefix.Addr().Is4()] = append(except[prefix.Addr().Is4()], text)
		}
	}
	if len(except) == 0 {
		return "the nodes list no pod ranges, so the team's pods reach only each other and DNS; allow more with a NetworkPolicy in a platform app"
	}
	var peers []any
	for _, all := range []string{"0.0.0.0/0", "::/0"} {
		if ranges := except[all != "::/0"]; len(ranges) > 0 {
			peers = append(peers, map[string]any{"ipBlock": map[string]any{"cidr": all, "except": ranges}})
		}
	}
	for _, o := range objects {
		if o.GetKind() == "NetworkPolicy" {
			rules, _, _ := unstructured.NestedSlice(o.Object, "spec", "egress")
			_ = unstructured.SetNestedSlice(o.Object, append(rules, map[string]any{"to": peers}), "spec", "egress") // the API server reports a malformed spec
		}
	}
	return ""
}

// isTeams reports whether a team's guard holds a namespace. The guard's Role goes when the team does; its labels stay.
func isTeams(ctx context.Context, c *cluster.Cluster, namespace string) (bool, error) {
	role, err := c.Get(ctx, rbacv1.SchemeGroupVersion.WithKind("Role"), namespace, team.ObjectName+"-"+team.RoleOperator)
	return role != nil && err == nil, err
}

// withoutTeamNamespaces drops the Namespaces that a platform app shares with a team's guard. Applying one would remove
// the guard's labels, and with them Pod Security and the admission policy.
func withoutTeamNamespaces(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, did *Result) (rest []*unstructured.Unstructured, err error) {
	for _, o := range objects {
		if c.Team == "" && ssautils.IsNamespace(o) && o.GetLabels()[api.LabelTeam] == "" {
			if teams, err := isTeams(ctx, c, o.GetName()); err != nil {
				return nil, err
			} else if teams {
				did.Remarks = append(did.Remarks, cluster.RefOf(o).String()+" belongs to a team, and is left as the team's guard has it")
				continue
			}
		}
		rest = append(rest, o)
	}
	return rest, nil
}
