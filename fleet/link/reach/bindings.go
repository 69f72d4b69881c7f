package reach

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/retry"
)

const rbacGroup = "rbac.authorization.k8s.io"

var (
	rolesResource      = schema.GroupVersionResource{Group: rbacGroup, Version: "v1", Resource: "clusterroles"}
	bindingsResource   = schema.GroupVersionResource{Group: rbacGroup, Version: "v1", Resource: "clusterrolebindings"}
	inSpaceResource    = schema.GroupVersionResource{Group: rbacGroup, Version: "v1", Resource: "rolebindings"}
	namespacesResource = schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}
)

// Names of bindings, and the groups of their roles.
var (
	viewers   = groupPrefix + access.Viewer.String()
	operators = groupPrefix + access.Operator.String()
	admins    = groupPrefix + access.Admin.String()
)

// lookRole is what upstream's view lacks for looking at a site: what belongs to no namespace.
const lookRole = "atoll:reach:look"

// Keep gives people of the hub their roles on a site, none above most, until ctx ends. It looks again when a namespace comes, and after verify.
func Keep(ctx context.Context, config *rest.Config, most access.Role, verify time.Duration, log *slog.Logger) error {
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return err
	}
	names, err := metadata.NewForConfig(config)
	if err != nil {
		return err
	}
	came := make(chan struct{}, 1)
	factory := metadatainformer.NewSharedInformerFactory(names, 0)
	_, err = factory.ForResource(namespacesResource).Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: func(any) {
		select {
		case came <- struct{}{}:
		default:
		}
	}})
	if err != nil {
		return err
	}
	factory.Start(ctx.Done())
	defer factory.Shutdown()
	backoff := retry.Backoff{First: time.Second, Max: 5 * time.Minute}
	for {
		wait := verify
		if err := bind(ctx, client, most); err != nil {
			log.Debug("roles of people of the hub are not set yet", "err", err)
			wait = backoff.Next()
		} else {
			backoff.Reset()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-came:
		case <-time.After(wait):
		}
	}
}

// bind brings the roles to what they are to be. Upstream's view and cluster-admin hold everywhere; edit does not in the namespaces of the system: who may
// make pods there, or tokens, or read the Secrets, is an administrator.
func bind(ctx context.Context, client dynamic.Interface, most access.Role) error {
	look := object("ClusterRole", lookRole)
	look.Object["rules"] = []any{
		map[string]any{
			"apiGroups": []any{""}, "resources": []any{"nodes", "namespaces", "persistentvolumes"}, "verbs": []any{"get", "list", "watch"},
		},
		map[string]any{"apiGroups": []any{"storage.k8s.io"}, "resources": []any{"storageclasses"}, "verbs": []any{"get", "list", "watch"}},
		map[string]any{"apiGroups": []any{"metrics.k8s.io"}, "resources": []any{"nodes", "pods"}, "verbs": []any{"get", "list", "watch"}},
	}
	everywhere, roles := client.Resource(bindingsResource), client.Resource(rolesResource)
	errs := []error{
		put(ctx, everywhere, false, binding("ClusterRoleBinding", operators, "edit", operators)), // of earlier versions
		put(ctx, everywhere, most >= access.Viewer, binding("ClusterRoleBinding", viewers, "view", viewers, operators)),
		put(ctx, everywhere, most >= access.Admin, binding("ClusterRoleBinding", admins, "cluster-admin", admins)),
		put(ctx, roles, most > access.None, look),
		put(ctx, everywhere, most > access.None, binding("ClusterRoleBinding", lookRole, lookRole, group)),
	}
	namespaces, err := client.Resource(namespacesResource).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return errors.Join(append(errs, err)...)
	}
	for _, ns := range namespaces.Items {
		if ns.GetDeletionTimestamp() == nil {
			wanted := most >= access.Operator && !strings.HasPrefix(ns.GetName(), "kube-")
			errs = append(errs, put(ctx, client.Resource(inSpaceResource).Namespace(ns.GetName()), wanted, binding("RoleBinding", operators, "edit", operators)))
		}
	}
	return errors.Join(errs...)
}

func object(kind, name string) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{"apiVersion": rbacGroup + "/v1", "kind": kind, "metadata": map[string]any{"name": name}}}
}

func binding(kind, name, role string, groups ...string) *unstructured.Unstructured {
	o := object(kind, name)
	o.Object["roleRef"] = map[string]any{"apiGroup": rbacGroup, "kind": "ClusterRole", "name": role}
	var subjects []any
	for _, g := range groups {
		subjects = append(subjects, map[string]any{"apiGroup": rbacGroup, "kind": "Group", "name": g})
	}
	o.Object["subjects"] = subjects
	return o
}

// put applies an object, or removes it.
func put(ctx context.Context, client dynamic.ResourceInterface, wanted bool, o *unstructured.Unstructured) error {
	var err error
	if wanted {
		_, err = client.Apply(ctx, o.GetName(), o, metav1.ApplyOptions{FieldManager: "atoll-reach", Force: true})
	} else if err = client.Delete(ctx, o.GetName(), metav1.DeleteOptions{}); apierrors.IsNotFound(err) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("give people of the hub their roles: %s: %w", o.GetName(), err)
	}
	return nil
}
