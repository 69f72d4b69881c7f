package adopt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/util/retry"

	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	stopTimeout = time.Minute
	// labelReleaseOf marks the Secrets in which the agent keeps rendered charts. The Secrets with a chart's generated
	// passwords have no label and stay, so that adopting the cluster again keeps those passwords.
	labelReleaseOf = "fleet.atoll.dev/release-of"
	// nextManager is the manager of `kubectl apply --server-side`, which then meets no conflict. A later adoption takes
	// the fields back from it.
	nextManager = "kubectl"
)

// Removed is the result of Remove.
type Removed struct {
	Objects int      // of apps, which stay without the fleet's label
	Skipped []string // API groups that did not answer; their objects keep the label
}

// Remove deletes the agent, its state and the hub users' access. Of the apps' objects it changes only metadata.
func (c *Cluster) Remove(ctx context.Context) (Removed, error) {
	if err := c.stopAgent(ctx); err != nil {
		return Removed{}, err
	}
	if err := c.removeReach(ctx); err != nil {
		return Removed{}, fmt.Errorf("remove the roles of the hub's users: %w", err)
	}
	removed, err := c.releaseObjects(ctx)
	if err != nil {
		return removed, err
	}
	secrets, none := c.typed.CoreV1().Secrets(agentpod.Namespace), metav1.DeleteOptions{}
	err = errors.Join(
		secrets.DeleteCollection(ctx, none, metav1.ListOptions{LabelSelector: agentpod.LabelState}),
		secrets.DeleteCollection(ctx, none, metav1.ListOptions{LabelSelector: labelReleaseOf}),
		ignoreNotFound(c.typed.CoordinationV1().Leases(agentpod.Namespace).Delete(ctx, agentpod.Name, none)),
	)
	if err == nil {
		err = ignoreNotFound(secrets.Delete(ctx, agentpod.Name, none))
	}
	if err != nil {
		return removed, fmt.Errorf("delete the agent's state: %w", err)
	}
	return removed, nil
}

// stopAgent takes the agent's rights first: a pod on an unreachable node may go on running, and one that stops would
// otherwise put back what is removed next.
func (c *Cluster) stopAgent(ctx context.Context) error {
	none := metav1.DeleteOptions{}
	err := errors.Join(
		ignoreNotFound(c.typed.RbacV1().ClusterRoleBindings().Delete(ctx, agentpod.Name, none)),
		ignoreNotFound(c.typed.AppsV1().Deployments(agentpod.Namespace).Delete(ctx, agentpod.Name, none)),
		ignoreNotFound(c.typed.CoreV1().ServiceAccounts(agentpod.Namespace).Delete(ctx, agentpod.Name, none)),
	)
	if err != nil {
		return c.explain(fmt.Errorf("delete the agent: %w", err))
	}
	err = wait.PollUntilContextTimeout(ctx, time.Second/2, stopTimeout, true, func(ctx context.Context) (bool, error) {
		pods, err := c.pods(ctx)
		return !slices.ContainsFunc(pods, func(p corev1.Pod) bool { // a pod of a dead node stays, overdue
			return p.DeletionTimestamp == nil || p.DeletionTimestamp.After(time.Now())
		}), err
	})
	if err != nil {
		return remedy.Wrap(fmt.Errorf("wait for the agent's pods to end: %w", err),
			"see `kubectl -n %s get pods -l %s=%s`, then run this command again", agentpod.Namespace, agentpod.LabelName, agentpod.Name)
	}
	return nil
}

func (c *Cluster) removeReach(ctx context.Context) error {
	for _, resource := range []string{"rolebindings", "clusterrolebindings", "clusterroles"} {
		client := c.dynamic.Resource(rbacv1.SchemeGroupVersion.WithResource(resource))
		list, err := client.List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, o := range list.Items {
			if !strings.HasPrefix(o.GetName(), reachPrefix) {
				continue
			}
			if err := client.Namespace(o.GetNamespace()).Delete(ctx, o.GetName(), metav1.DeleteOptions{}); ignoreNotFound(err) != nil {
				return err
			}
		}
	}
	return nil
}

// releaseObjects searches every kind instead of reading the inventories, which an interrupted Remove may have lost.
func (c *Cluster) releaseObjects(ctx context.Context) (removed Removed, err error) {
	groups, err := c.typed.Discovery().ServerPreferredResources()
	if failed, partly := discovery.GroupDiscoveryFailedErrorGroups(err); partly {
		for group := range failed {
			removed.Skipped = append(removed.Skipped, group.String())
		}
	} else if err != nil {
		return removed, c.explain(err)
	}
	resources, err := discovery.GroupVersionResources(discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list", "update"}}, groups))
	if err != nil {
		return removed, err
	}
	for resource := range resources {
		count, err := c.releaseAll(ctx, resource)
		if removed.Objects += count; err != nil {
			return removed, remedy.Wrap(fmt.Errorf("release the %s of apps: %w", resource.GroupResource(), err), "run this command again")
		}
	}
	return removed, nil
}

func (c *Cluster) releaseAll(ctx context.Context, resource schema.GroupVersionResource) (count int, err error) {
	client := c.dynamic.Resource(resource)
	list, err := client.List(ctx, metav1.ListOptions{LabelSelector: takeover.LabelApp})
	if err != nil {
		return 0, ignoreNotFound(err)
	}
	for _, o := range list.Items {
		if !slices.ContainsFunc(o.GetManagedFields(), isAgents) {
			continue // a controller has copied the label, as from a Service to its EndpointSlices
		}
		if err := release(ctx, client.Namespace(o.GetNamespace()), &o); ignoreNotFound(err) != nil {
			return count, fmt.Errorf("%s: %w", nameOf(&o), err)
		}
		count++
	}
	return count, nil
}

func isAgents(e metav1.ManagedFieldsEntry) bool { return e.Manager == takeover.FieldManager }

func release(ctx context.Context, client dynamic.ResourceInterface, o *unstructured.Unstructured) error {
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		live, err := client.Get(ctx, o.GetName(), metav1.GetOptions{})
		if err != nil {
			return err
		}
		unstructured.RemoveNestedField(live.Object, "metadata", "labels", takeover.LabelApp)
		unstructured.RemoveNestedField(live.Object, "metadata", "annotations", takeover.AnnotationUnpinned)
		entries := live.GetManagedFields()
		taken := slices.ContainsFunc(entries, func(e metav1.ManagedFieldsEntry) bool { return e.Manager == nextManager })
		for i := range entries {
			if isAgents(entries[i]) && !taken {
				entries[i].Manager = nextManager
			}
		}
		live.SetManagedFields(entries)
		_, err = client.Update(ctx, live, metav1.UpdateOptions{FieldManager: installManager})
		return err
	})
}
