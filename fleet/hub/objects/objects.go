// Package objects is the hub's client for the objects in its own Kubernetes API.
package objects

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

const (
	// FieldManager owns the fields that the hub writes.
	FieldManager = "atoll-hub"
	// DefaultSource is the source whose commits become releases.
	DefaultSource = "fleet"
	// SecretsNamespace holds the deploy keys, webhook secrets and host credentials of sources.
	SecretsNamespace = "atoll-fleet"
)

// The resources of the fleet's API group.
var (
	Sources   = kinds.Of[*api.Source]().Resource
	Releases  = kinds.Of[*api.Release]().Resource
	Rollouts  = kinds.Of[*api.Rollout]().Resource
	Apps      = kinds.Of[*api.App]().Resource
	Windows   = kinds.Of[*api.Window]().Resource
	Receivers = kinds.Of[*api.Receiver]().Resource
)

// Client calls the API server in this process with full rights. It may be created before the server starts, but not
// used.
type Client struct {
	loopback func() *rest.Config
	dynamic  func() dynamic.Interface
}

// NewClient returns a client. loopback must return a fresh copy of the server's loopback configuration on each call.
func NewClient(loopback func() *rest.Config) *Client {
	return &Client{
		loopback: loopback,
		// The API server has built its own clients from this configuration, so a failure here is a bug.
		dynamic: sync.OnceValue(func() dynamic.Interface { return dynamic.NewForConfigOrDie(loopback()) }),
	}
}

// Resource implements dynamic.Interface.
func (c *Client) Resource(resource schema.GroupVersionResource) dynamic.NamespaceableResourceInterface {
	return c.dynamic().Resource(resource)
}

// Config returns a copy of the client's configuration, for a controller.
func (c *Client) Config() *rest.Config { return c.loopback() }

// As returns a client that impersonates a user, so that the API authorizes and audits that user.
func (c *Client) As(who user.Info) (dynamic.Interface, error) {
	cfg := c.loopback()
	cfg.Impersonate = rest.ImpersonationConfig{UserName: who.GetName(), Groups: who.GetGroups(), Extra: who.GetExtra(), UID: who.GetUID()}
	return dynamic.NewForConfig(cfg)
}

// Secret reads a Secret in SecretsNamespace.
func (c *Client) Secret(ctx context.Context, name string) (*corev1.Secret, error) {
	client, err := kubernetes.NewForConfig(c.loopback())
	if err != nil {
		return nil, err
	}
	return client.CoreV1().Secrets(SecretsNamespace).Get(ctx, name, metav1.GetOptions{})
}

// SecretsOfType lists the Secrets of one type in SecretsNamespace.
func (c *Client) SecretsOfType(ctx context.Context, secretType string) ([]corev1.Secret, error) {
	client, err := kubernetes.NewForConfig(c.loopback())
	if err != nil {
		return nil, err
	}
	list, err := client.CoreV1().Secrets(SecretsNamespace).List(ctx, metav1.ListOptions{FieldSelector: "type=" + secretType})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// Release reads a release. Errors: sites.ErrNotFound.
func (c *Client) Release(ctx context.Context, name string) (*api.Release, error) {
	rel, err := kinds.Get[api.Release](ctx, c, name)
	if apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("release %s: %w", name, sites.ErrNotFound)
	}
	if err != nil {
		return nil, fmt.Errorf("look at release %s: %w", name, err)
	}
	return rel, nil
}

// Source reads a source and fills in its default branch.
func (c *Client) Source(ctx context.Context, name string) (*api.Source, error) {
	s, err := kinds.Get[api.Source](ctx, c, name)
	if err != nil {
		return nil, fmt.Errorf("look at source %s: %w", name, err)
	}
	s.Spec.Branch = cmp.Or(s.Spec.Branch, "main")
	return s, nil
}

// Create creates an object from one of the types in package api, without its status.
func (c *Client) Create(ctx context.Context, resource schema.GroupVersionResource, object runtime.Object) error {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
	if err != nil {
		return err
	}
	delete(fields, "status")
	_, err = c.Resource(resource).Create(ctx, &unstructured.Unstructured{Object: fields}, metav1.CreateOptions{FieldManager: FieldManager})
	return err
}

// Apply creates or updates an object with server-side apply.
func (c *Client) Apply(ctx context.Context, resource schema.GroupVersionResource, o *unstructured.Unstructured) error {
	_, err := c.Resource(resource).Apply(ctx, o.GetName(), o, metav1.ApplyOptions{FieldManager: FieldManager, Force: true})
	if err != nil {
		return fmt.Errorf("apply %s %s: %w", o.GetKind(), o.GetName(), err)
	}
	return nil
}

// ApplyStatus applies status, a struct with JSON tags. Each writer of a status has its own field manager, named
// FieldManager-writer, so that one writer does not remove the fields of another.
func (c *Client) ApplyStatus(ctx context.Context, resource schema.GroupVersionResource, name, writer string, status any) error {
	o := New(api.GroupVersion.String(), api.KindFor(resource.Resource).Name(), name, map[string]any{"status": status})
	_, err := c.Resource(resource).ApplyStatus(ctx, name, o, metav1.ApplyOptions{FieldManager: FieldManager + "-" + writer, Force: true})
	if err != nil {
		return fmt.Errorf("write the status of %s %s: %w", o.GetKind(), name, err)
	}
	return nil
}

// Patch sends patch, a struct with JSON tags, as a merge patch.
func (c *Client) Patch(ctx context.Context, resource schema.GroupVersionResource, name string, patch any, subresources ...string) error {
	body, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = c.Resource(resource).Patch(ctx, name, types.MergePatchType, body, metav1.PatchOptions{FieldManager: FieldManager}, subresources...)
	return err
}

// PatchStatus merges status, a struct with JSON tags, into an object's status. A deleted object is not an error.
func (c *Client) PatchStatus(ctx context.Context, resource schema.GroupVersionResource, name string, status any) error {
	err := c.Patch(ctx, resource, name, struct {
		Status any `json:"status"`
	}{status}, "status")
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// New returns a cluster-scoped object with the given top-level fields.
func New(apiVersion, kind, name string, fields map[string]any) *unstructured.Unstructured {
	o := map[string]any{"apiVersion": apiVersion, "kind": kind, "metadata": map[string]any{"name": name}}
	maps.Copy(o, fields)
	return &unstructured.Unstructured{Object: o}
}

// SameJSON reports whether two values have the same JSON encoding, and so would be stored alike.
func SameJSON(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && string(x) == string(y)
}

// NewSite returns a site that has not enrolled yet.
func NewSite(name string) *api.Site {
	return &api.Site{
		ObjectMeta: metav1.ObjectMeta{
			Name: name, UID: types.UID(uuid.NewUUID()), Generation: 1,
			CreationTimestamp: metav1.Time{Time: time.Now().UTC().Truncate(time.Second)},
		},
		Status: api.SiteStatus{Phase: api.PhasePending},
	}
}
