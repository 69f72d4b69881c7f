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
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/manifests"
)

// fieldManager is the hub as the owner of fields.
const fieldManager = "atoll-hub"

var (
	crdResource         = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
	clusterRoleResource = schema.GroupVersionResource{Group: "rbac.authorization.k8s.io", Version: "v1", Resource: "clusterroles"}
	namespaceResource   = schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}
	sourceResource      = api.GroupVersion.WithResource("sources")
	releaseResource     = api.GroupVersion.WithResource("releases")
	appResource         = api.GroupVersion.WithResource("apps")
)

// DefaultSource is the repository that every hub has from the start.
const DefaultSource = "fleet"

// installKinds brings the hub's own kinds, roles and first objects to this version's form. It is ready when the kinds can be used.
func (h *Hub) installKinds(ctx context.Context, ready func()) error {
	client, err := dynamic.NewForConfig(h.api.Loopback())
	if err != nil {
		return err
	}
	crds, err := definitionsOf(manifests.Hub)
	if err != nil {
		return err
	}
	for _, crd := range crds {
		if err := apply(ctx, client, crdResource, crd); err != nil {
			return err
		}
	}
	for _, crd := range crds {
		if err := awaitEstablished(ctx, client, crd.GetName()); err != nil {
			return err
		}
	}
	for _, role := range roles() {
		if err := apply(ctx, client, clusterRoleResource, role); err != nil {
			return err
		}
	}
	if err := apply(ctx, client, namespaceResource, object("v1", "Namespace", SecretsNamespace, nil)); err != nil {
		return err
	}
	_, err = client.Resource(sourceResource).Get(ctx, DefaultSource, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		_, err = client.Resource(sourceResource).Create(ctx, object(api.GroupVersion.String(), "Source", DefaultSource, map[string]any{
			"spec": map[string]any{"type": "Hosted", "branch": "main"},
		}), metav1.CreateOptions{FieldManager: fieldManager})
	}
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("make the source %s: %w", DefaultSource, err)
	}
	ready()
	<-ctx.Done()
	return nil
}

// SecretsNamespace is where deploy keys and webhook secrets of sources are.
const SecretsNamespace = "atoll-fleet"

func object(apiVersion, kind, name string, more map[string]any) *unstructured.Unstructured {
	o := map[string]any{"apiVersion": apiVersion, "kind": kind, "metadata": map[string]any{"name": name}}
	for k, v := range more {
		o[k] = v
	}
	return &unstructured.Unstructured{Object: o}
}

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

func apply(ctx context.Context, client dynamic.Interface, resource schema.GroupVersionResource, o *unstructured.Unstructured) error {
	_, err := client.Resource(resource).Apply(ctx, o.GetName(), o, metav1.ApplyOptions{FieldManager: fieldManager, Force: true})
	if err != nil {
		return fmt.Errorf("apply %s %s: %w", o.GetKind(), o.GetName(), err)
	}
	return nil
}

func awaitEstablished(ctx context.Context, client dynamic.Interface, name string) error {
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
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// roles are what people are given: to look, to push and change, to do everything with the fleet.
func roles() []*unstructured.Unstructured {
	role := func(name string, labels map[string]any, rules ...any) *unstructured.Unstructured {
		o := object("rbac.authorization.k8s.io/v1", "ClusterRole", name, map[string]any{"rules": rules})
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
	kinds := []any{"sources", "apps", "releases", "rollouts", "cohorts", "windows"}
	return []*unstructured.Unstructured{
		role("atoll-fleet-viewer", aggregate("view"), rule(api.GroupName, look, append(kinds, "sources/git")...), rule(inventory, look, "sites", "sites/apps", "appreports"), rule("", look, "nodes"), rule("metrics.k8s.io", look, "nodes")),
		role("atoll-fleet-editor", aggregate("edit"), rule(api.GroupName, change, append(kinds, "sources/git", "enroltokens")...), rule(inventory, change, "sites", "sites/apps", "sites/enrolment"), rule(inventory, look, "appreports")),
		role("atoll-fleet-admin", aggregate("admin"), rule(api.GroupName, []any{"*"}, "*"), rule(inventory, []any{"*"}, "*")),
	}
}
