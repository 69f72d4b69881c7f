package hub

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/manifests"
)

var (
	crdResource         = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
	clusterRoleResource = schema.GroupVersionResource{Group: "rbac.authorization.k8s.io", Version: "v1", Resource: "clusterroles"}
	namespaceResource   = schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}
)

// archival lists the kinds that grow with the hub's age. Nothing in the hub may list or cache all of their objects.
var archival = []schema.GroupResource{objects.Releases.GroupResource()}

// DefaultSource is the repository that every hub has from the start.
const DefaultSource = objects.DefaultSource

// installKinds brings the hub's own kinds, roles and first objects to this version's form. It is ready when the kinds can be used.
func (h *Hub) installKinds(ctx context.Context, ready func()) error {
	client := h.parts.objects
	crds, err := definitionsOf(manifests.Hub)
	if err != nil {
		return err
	}
	for _, crd := range crds {
		if err := client.Apply(ctx, crdResource, crd); err != nil {
			return err
		}
	}
	for _, crd := range crds {
		if err := awaitEstablished(ctx, client, crd.GetName()); err != nil {
			return err
		}
	}
	for _, role := range roles() {
		if err := client.Apply(ctx, clusterRoleResource, role); err != nil {
			return err
		}
	}
	if err := client.Apply(ctx, namespaceResource, objects.New("v1", "Namespace", SecretsNamespace, nil)); err != nil {
		return err
	}
	_, err = client.Resource(objects.Sources).Get(ctx, DefaultSource, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		_, err = client.Resource(objects.Sources).Create(ctx, objects.New(api.GroupVersion.String(), "Source", DefaultSource, map[string]any{
			"spec": map[string]any{"type": "Hosted", "branch": "main"},
		}), metav1.CreateOptions{FieldManager: objects.FieldManager})
	}
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("make the source %s: %w", DefaultSource, err)
	}
	ready()
	<-ctx.Done()
	return nil
}

// SecretsNamespace is where deploy keys and webhook secrets of sources are.
const SecretsNamespace = objects.SecretsNamespace

func definitionsOf(files fs.FS) ([]*unstructured.Unstructured, error) {
	names, err := fs.Glob(files, "hub/*.yaml")
	if err != nil || len(names) == 0 {
		return nil, errors.Join(errors.New("no kinds are carried in this program"), err)
	}
	var out []*unstructured.Unstructured
	for _, name := range names {
		data, err := fs.ReadFile(files, name)
		if err != nil {
			return nil, err
		}
		o := &unstructured.Unstructured{}
		if err := yaml.Unmarshal(data, &o.Object); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		out = append(out, o)
	}
	return out, nil
}

func awaitEstablished(ctx context.Context, client *objects.Client, name string) error {
	for {
		crd, err := client.Resource(crdResource).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return fmt.Errorf("look at %s: %w", name, err)
		}
		conditions, _, _ := unstructured.NestedSlice(crd.Object, "status", "conditions")
		for _, c := range conditions {
			if c, ok := c.(map[string]any); ok && c["type"] == "Established" && c["status"] == "True" {
				return nil
			}
		}
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// roles are what people are given: to look, to push and change, to do everything with the fleet.
func roles() []*unstructured.Unstructured {
	role := func(name string, labels map[string]any, rules ...any) *unstructured.Unstructured {
		o := objects.New("rbac.authorization.k8s.io/v1", "ClusterRole", name, map[string]any{"rules": rules})
		if labels != nil {
			o.Object["metadata"].(map[string]any)["labels"] = labels
		}
		return o
	}
	rule := func(group string, verbs []any, resources ...any) any {
		return map[string]any{"apiGroups": []any{group}, "resources": resources, "verbs": verbs}
	}
	look := []any{"get", "list", "watch"}
	change := []any{"get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"}
	aggregate := func(to string) map[string]any {
		return map[string]any{"rbac.authorization.k8s.io/aggregate-to-" + to: "true"}
	}
	inventory := api.InventoryVersion.Group
	var kinds []any
	for _, k := range api.Kinds() {
		if k.Access == api.AccessRoles || k.Access == api.AccessViewers {
			kinds = append(kinds, k.Resource.Resource)
		}
	}
	kinds = append(kinds, "sources/git", "images")
	nodes, nodeMetrics := rule("", look, "nodes"), rule("metrics.k8s.io", look, "nodes") // sites are served as nodes too
	return []*unstructured.Unstructured{
		role("atoll-fleet-planner", nil, rule(api.GroupName, []any{"create"}, "sources/plan")),
		role("atoll-fleet-reviewer", nil, rule(api.GroupName, []any{"create"}, "sources/plan"), rule(api.GroupName, []any{"get"}, "releases")),
		role("atoll-fleet-viewer", aggregate("view"), rule(api.GroupName, look, kinds...), rule(inventory, look, "sites", "sites/apps", "appreports"), nodes, nodeMetrics),
		role("atoll-fleet-editor", aggregate("edit"), rule(api.GroupName, change, append(kinds, "enroltokens")...), rule(inventory, change, "sites", "sites/apps", "sites/enrolment"), rule(inventory, look, "appreports"), nodes, nodeMetrics),
		role("atoll-fleet-admin", aggregate("admin"), rule(api.GroupName, []any{"*"}, "*"), rule(inventory, []any{"*"}, "*"), nodes, nodeMetrics),
	}
}
