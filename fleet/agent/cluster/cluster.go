// Package cluster is the agent's client of the site's Kubernetes API: object references, reads and drift watches.
package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/polling"
	"github.com/fluxcd/pkg/ssa"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"

	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// Cluster is the site's API.
type Cluster struct {
	Config   *rest.Config
	Client   client.Client
	Mapper   meta.RESTMapper
	Manager  *ssa.ResourceManager
	metadata metadata.Interface
	HTTP     *http.Client
	Guest    *guest.Map                         // nil for the site's own apps
	Adopted  bool                               // see wire.Versions.Adopted
	Team     string                             // that the clients impersonate; see As
	site     *Cluster                           // nil unless Team is set
	cache    map[Ref]*unstructured.Unstructured // see Cached
}

const (
	ApplyAtOnce  = 4
	ApplyTimeout = 15 * time.Minute // ten thousand objects take a while on a small box
)

// Connect builds the clients. The caller sets Guest and Adopted before the first use.
func Connect(cfg *rest.Config) (*Cluster, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.QPS, cfg.Burst, cfg.UserAgent = 500, 1000, takeover.FieldManager // what bounds it is how many are asked at once
	return connect(cfg, nil)
}

func connect(cfg *rest.Config, mapper meta.RESTMapper) (*Cluster, error) {
	web, err := rest.HTTPClientFor(cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to the site's API: %w", err)
	}
	if mapper == nil {
		if mapper, err = apiutil.NewDynamicRESTMapper(cfg, web); err != nil {
			return nil, fmt.Errorf("connect to the site's API: %w", err)
		}
	}
	c, err := client.New(cfg, client.Options{HTTPClient: web, Mapper: mapper})
	if err != nil {
		return nil, fmt.Errorf("connect to the site's API: %w", err)
	}
	md, err := metadata.NewForConfigAndClient(metadata.ConfigFor(cfg), web)
	if err != nil {
		return nil, fmt.Errorf("connect to the site's API: %w", err)
	}
	manager := ssa.NewResourceManager(c, polling.NewStatusPoller(c, mapper, polling.Options{}), ssa.Owner{Field: takeover.FieldManager, Group: "fleet.atoll.dev"})
	manager.SetConcurrency(ApplyAtOnce)
	return &Cluster{Config: cfg, Client: c, Mapper: mapper, Manager: manager, metadata: md, HTTP: web}, nil
}

// Place gives objects of namespaces one, and takes it from those that have none. Kinds that are not known yet are left alone.
func (c *Cluster) Place(objects []*unstructured.Unstructured) {
	for _, o := range objects {
		gvk := o.GroupVersionKind()
		mapping, err := c.Mapper.RESTMapping(gvk.GroupKind(), gvk.Version)
		if err != nil {
			continue
		}
		namespaced := mapping.Scope.Name() == meta.RESTScopeNameNamespace
		if namespaced && o.GetNamespace() == "" {
			o.SetNamespace(c.Guest.Namespace(metav1.NamespaceDefault))
		}
		if !namespaced && o.GetNamespace() != "" {
			o.SetNamespace("")
		}
	}
}

// PlainNumbers turns json.Number into what Kubernetes' types take.
func PlainNumbers(node any) any {
	switch n := node.(type) {
	case map[string]any:
		for k, v := range n {
			n[k] = PlainNumbers(v)
		}
	case []any:
		for i, v := range n {
			n[i] = PlainNumbers(v)
		}
	case json.Number:
		if i, err := n.Int64(); err == nil {
			return i
		}
		f, _ := n.Float64()
		return f
	}
	return node
}

// Cached returns a client whose Get reads each object once, for the checks of one health verdict. The client is for one
// goroutine, which must not modify the objects.
func (c *Cluster) Cached() *Cluster {
	cached := *c
	cached.cache = map[Ref]*unstructured.Unstructured{}
	return &cached
}

// Get reads an object; nil when there is none.
func (c *Cluster) Get(ctx context.Context, gvk schema.GroupVersionKind, namespace, name string) (*unstructured.Unstructured, error) {
	ref := Ref{gvk.Group, gvk.Version, gvk.Kind, namespace, name}
	if o := c.cache[ref]; o != nil {
		return o, nil
	}
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(gvk)
	err := c.Client.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, o)
	if apierrors.IsNotFound(err) || meta.IsNoMatchError(err) {
		return nil, nil
	}
	if err == nil && c.cache != nil {
		c.cache[ref] = o
	}
	return o, err
}
