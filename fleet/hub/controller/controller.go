// Package controller runs wrangler controllers for the kinds in api.Kinds.
package controller

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	lassocache "github.com/rancher/lasso/pkg/cache"
	lassoclient "github.com/rancher/lasso/pkg/client"
	lasso "github.com/rancher/lasso/pkg/controller"
	"github.com/rancher/wrangler/v3/pkg/generic"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/loop"
)

const (
	resyncEvery = 10 * time.Minute // every object is handled again, changed or not
	retryAfter  = 2 * time.Second
)

// Controller is a wrangler controller for one kind. Unlike wrangler's, its Run waits for the handler, so a replica
// that has lost the leadership writes nothing more. A Controller runs once.
type Controller[T generic.RuntimeMetaObject, L runtime.Object] struct {
	*generic.NonNamespacedController[T, L]
	factory lasso.SharedControllerFactory
	log     *slog.Logger

	mu     sync.Mutex        // held while an object is handled
	failed map[string]string // last error, by object name
}

// New returns a controller for the kind T.
func New[T generic.RuntimeMetaObject, L runtime.Object](config *rest.Config, log *slog.Logger) (*Controller[T, L], error) {
	row := kinds.Of[T]()
	kind, resource := row.Name(), row.Resource.Resource
	scheme := runtime.NewScheme()
	if err := api.AddToScheme(scheme); err != nil {
		return nil, err
	}
	config = rest.CopyConfig(config)
	config.ContentType, config.AcceptContentTypes = runtime.ContentTypeJSON, runtime.ContentTypeJSON // custom resources have no protobuf form
	// Kind and resource are given, so no discovery is needed.
	clients, err := lassoclient.NewSharedClientFactory(config, &lassoclient.SharedClientFactoryOptions{Scheme: scheme, Mapper: meta.NewDefaultRESTMapper(nil)})
	if err != nil {
		return nil, fmt.Errorf("make a client for %s: %w", resource, err)
	}
	factory := lasso.NewSharedControllerFactory(lassocache.NewSharedCachedFactory(inProcess{clients}, &lassocache.SharedCacheFactoryOptions{DefaultResync: resyncEvery}), nil)
	return &Controller[T, L]{
		NonNamespacedController: generic.NewNonNamespacedController[T, L](row.Resource.GroupVersion().WithKind(kind), resource, factory),
		factory:                 factory, log: log.With("kind", kind), failed: map[string]string{},
	}, nil
}

// inProcess skips lasso's health check, which keeps waiting for an API server even after the controller has stopped.
type inProcess struct {
	lassoclient.SharedClientFactory
}

// IsHealthy implements lassoclient.SharedClientFactory.
func (inProcess) IsHealthy(context.Context) bool { return true }

// Run calls handle for every object and every change, one at a time, until alongside returns. The object is nil after
// a deletion. A failed call is retried.
func (c *Controller[T, L]) Run(ctx context.Context, handle func(ctx context.Context, name string, o T) error, alongside func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		c.mu.Lock() // wrangler does not wait for its workers
		defer c.mu.Unlock()
		clear(c.failed)
	}()
	c.OnChange(ctx, "atoll-hub", func(name string, o T) (T, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if ctx.Err() == nil {
			c.record(ctx, name, handle(ctx, name, o))
		}
		return o, nil
	})
	if err := c.factory.Start(ctx, 1); err != nil && ctx.Err() == nil {
		return err
	}
	return alongside()
}

// record schedules a retry after a failure and logs each distinct error once. The caller holds mu.
func (c *Controller[T, L]) record(ctx context.Context, name string, err error) {
	if err == nil || ctx.Err() != nil {
		delete(c.failed, name)
		return
	}
	if c.failed[name] != err.Error() {
		c.log.Warn("an object is not acted on yet", "name", name, "err", err)
	}
	c.failed[name] = err.Error()
	c.EnqueueAfter(name, retryAfter)
}

// Follow calls set with all objects of a kind, once the cache is complete and after changes, until ctx ends. ready
// follows the first call. A burst of changes shares one call. set must not change the objects.
func Follow[T generic.RuntimeMetaObject, L runtime.Object](ctx context.Context, config *rest.Config, log *slog.Logger, ready func(), set func([]T)) error {
	c, err := New[T, L](config, log)
	if err != nil {
		return err
	}
	changed := make(chan struct{}, 1)
	return c.Run(ctx, func(context.Context, string, T) error {
		loop.Wake(changed)
		return nil
	}, func() error {
		ready := sync.OnceFunc(ready)
		for last := sets.Set[string](nil); ctx.Err() == nil; {
			all, err := c.Cache().List(labels.Everything())
			if err != nil {
				return err
			}
			versions := sets.New[string]()
			for _, o := range all {
				versions.Insert(o.GetResourceVersion())
			}
			if last == nil || !last.Equal(versions) { // a resync is no change: new grants end users' watches of sites
				last = versions
				set(all)
				ready()
			}
			loop.Wait(ctx, changed)
		}
		return nil
	})
}
