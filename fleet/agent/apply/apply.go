// Package apply writes objects with server-side apply: their order, field ownership, recreation, and restarts for
// changed configuration. The package keeps no records.
package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/fluxcd/pkg/ssa"
	ssautils "github.com/fluxcd/pkg/ssa/utils"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// Objects brings objects into the cluster: definitions and namespaces first, then, when those can be used, the rest. Within each step all are
// tried before the first is changed.
func Objects(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, p Policy) (did Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.ApplyTimeout)
	defer cancel()
	if objects, err = withoutShared(ctx, c, objects); err != nil {
		return did, err
	}
	if objects, err = withoutTeamNamespaces(ctx, c, objects, &did); err != nil {
		return did, err
	}
	if err := installBuiltinCRDs(ctx, c, objects); err != nil {
		return did, err
	}
	var first, rest []*unstructured.Unstructured
	for _, o := range objects {
		// A team's dry run of a RoleBinding fails until the Role exists, because RBAC compares the Role with the team's rights.
		if ssautils.IsClusterDefinition(o) || ssautils.IsClassDefinition(o) || (c.Team != "" && o.GetKind() == "Role") {
			first = append(first, o)
		} else {
			rest = append(rest, o)
		}
	}
	did.Editors = map[cluster.Ref]string{}
	if err := applyStep(ctx, c, first, p, &did); err != nil {
		return did, err
	}
	if err := AwaitBriefly(ctx, c, first, unusable); err != nil {
		return did, err
	}
	err = applyStep(ctx, c, rest, p, &did)
	return did, err
}

// unusable says why objects cannot be created yet in a Namespace, or of a CustomResourceDefinition.
func unusable(ctx context.Context, c *cluster.Cluster, o *unstructured.Unstructured) (reason string, err error) {
	if !ssautils.IsCRD(o) && !ssautils.IsNamespace(o) {
		return "", nil
	}
	live, err := c.Get(ctx, o.GroupVersionKind(), "", o.GetName())
	if err != nil || live == nil {
		return "", err
	}
	if live.GetDeletionTimestamp() != nil {
		return c.DeletionStatus(ctx, live), nil
	}
	return health.Judge(cluster.RefOf(live), live).Text, nil
}

// Result is what came of applying objects.
type Result struct {
	Changed []string // created or changed, as KIND/NAMESPACE/NAME
	Alone   []string // left as they are, because they say so
	Remarks []string // where a manifest could not be followed

	Editors map[cluster.Ref]string // the field manager, other than the agent, that last changed an object
}

func applyAll(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, did *Result) error {
	set, err := c.Manager.ApplyAll(ctx, objects, applyOptions())
	if err != nil {
		return err
	}
	for _, e := range set.Entries {
		switch e.Action {
		case ssa.CreatedAction, ssa.ConfiguredAction:
			did.Changed = append(did.Changed, e.Subject)
		case ssa.SkippedAction:
			did.Alone = append(did.Alone, e.Subject)
		}
	}
	return nil
}

// Namespace creates an app's namespace and sets its labels. labelled names the namespace that had the app's labels before.
// The namespace is in no inventory, so nothing deletes it. Each app has its own field manager, because apps share namespaces.
func Namespace(ctx context.Context, c *cluster.Cluster, app string, wanted *wire.Namespace, labelled string) error {
	apply := func(name string, labels map[string]string) error {
		if c.Guest != nil && guest.System(name) {
			return nil
		}
		if len(labels) > 0 {
			if teams, err := isTeams(ctx, c, c.Guest.Namespace(name)); err != nil {
				return fmt.Errorf("label namespace %s: %w", name, err)
			} else if teams { // the team's pods would get the app's Pod Security level
				labels = maps.Clone(labels)
				maps.DeleteFunc(labels, func(key, _ string) bool { return team.NamespaceLabels(name)[key] != "" })
			}
		}
		namespace := corev1apply.Namespace(c.Guest.Namespace(name)).WithLabels(labels)
		if err := c.Client.Apply(ctx, namespace, client.ForceOwnership, client.FieldOwner(takeover.FieldManager+"/"+app)); err != nil {
			return fmt.Errorf("create namespace %s: %w", name, err)
		}
		return nil
	}
	if labelled != "" && (wanted == nil || wanted.Name != labelled) {
		live, err := c.Get(ctx, cluster.Ref{Version: "v1", Kind: "Namespace"}.GVK(), "", labelled)
		if err == nil && live != nil {
			err = apply(labelled, nil)
		}
		if err != nil {
			return err
		}
	}
	if wanted == nil {
		return nil
	}
	return apply(wanted.Name, wanted.Labels)
}

// withoutShared drops a guest's objects outside namespaces that the host has already, such as a PriorityClass. The guest
// uses the host's, and marks the others as its own.
func withoutShared(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured) (mine []*unstructured.Unstructured, err error) {
	if c.Guest == nil || c.Team != "" {
		return objects, nil
	}
	c.Place(objects)
	for _, o := range objects {
		if o.GetNamespace() == "" && !c.Guest.Has(o.GetName()) {
			live, err := c.Get(ctx, o.GroupVersionKind(), "", o.GetName())
			if err != nil {
				return nil, err
			}
			if live != nil && live.GetLabels()[guest.Label] != c.Guest.Site {
				continue
			}
		}
		if o.GetNamespace() == "" {
			c.Guest.Mark(o)
		}
		mine = append(mine, o)
	}
	return mine, nil
}

// KeepRunningImages applies takeover.KeepImages in an adopted cluster.
func KeepRunningImages(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, pinned []wire.Image) error {
	if !c.Adopted || len(pinned) == 0 {
		return nil
	}
	return EachObject(ctx, withImages(objects), func(ctx context.Context, _ int, o *unstructured.Unstructured) error {
		live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err == nil && live != nil {
			takeover.KeepImages(o, live, pinned)
		}
		return err
	})
}

func withImages(objects []*unstructured.Unstructured) []*unstructured.Unstructured {
	return slices.DeleteFunc(slices.Clone(objects), func(o *unstructured.Unstructured) bool { return len(wire.ImagesOf(o.Object)) == 0 })
}
