package hub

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
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
)

const (
	resyncEvery = 10 * time.Minute // all objects are handled again, changed or not
	handleAgain = 2 * time.Second  // after a failure
)

// controller is wrangler's for one kind of the hub, made to end as a part must: when another hub leads, this one writes nothing more. It runs once.
type controller[T generic.RuntimeMetaObject, L runtime.Object] struct {
	*generic.NonNamespacedController[T, L]
	factory lasso.SharedControllerFactory
	log     *slog.Logger

	mu     sync.Mutex        // held while an object is handled
	failed map[string]string // why, by name
}

func newController[T generic.RuntimeMetaObject, L runtime.Object](p *parts, kind, resource string) (*controller[T, L], error) {
	scheme := runtime.NewScheme()
	if err := api.AddToScheme(scheme); err != nil {
		return nil, err
	}
	config := p.hub.api.Loopback()
	config.ContentType, config.AcceptContentTypes = runtime.ContentTypeJSON, runtime.ContentTypeJSON // custom kinds have no other form
	// Kind and resource are named, so nothing is to be discovered.
	clients, err := lassoclient.NewSharedClientFactory(config, &lassoclient.SharedClientFactoryOptions{Scheme: scheme, Mapper: meta.NewDefaultRESTMapper(nil)})
	if err != nil {
		return nil, fmt.Errorf("make a client for %s: %w", resource, err)
	}
	factory := lasso.NewSharedControllerFactory(lassocache.NewSharedCachedFactory(inProcess{clients}, &lassocache.SharedCacheFactoryOptions{DefaultResync: resyncEvery}), nil)
	return &controller[T, L]{
		NonNamespacedController: generic.NewNonNamespacedController[T, L](api.GroupVersion.WithKind(kind), resource, factory),
		factory:                 factory, log: p.log.With("kind", kind), failed: map[string]string{},
	}, nil
}

// inProcess are clients of an API that is there as long as the process is. Lasso waits for one that does not answer for ever, also once it is stopped.
type inProcess struct {
	lassoclient.SharedClientFactory
}

// IsHealthy implements lassoclient.SharedClientFactory.
func (inProcess) IsHealthy(context.Context) bool { return true }

// run calls handle with each object and each change, one at a time, until beside returns; the object is nil when it is gone. What fails is tried again.
func (c *controller[T, L]) run(ctx context.Context, handle func(ctx context.Context, name string, o T) error, beside func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		c.mu.Lock() // wrangler does not wait for its workers
		defer c.mu.Unlock()
		clear(c.failed)
	}()
	c.OnChange(ctx, fieldManager, func(name string, o T) (T, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if ctx.Err() == nil {
			c.note(ctx, name, handle(ctx, name, o))
		}
		return o, nil
	})
	if err := c.factory.Start(ctx, 1); err != nil && ctx.Err() == nil {
		return err
	}
	return beside()
}

// note sees to another try after a failure, and logs each reason once, where wrangler would log each try. It is called with mu held.
func (c *controller[T, L]) note(ctx context.Context, name string, err error) {
	if err == nil || ctx.Err() != nil {
		delete(c.failed, name)
		return
	}
	if c.failed[name] != err.Error() {
		c.log.Warn("an object is not acted on yet", "name", name, "err", err)
	}
	c.failed[name] = err.Error()
	c.EnqueueAfter(name, handleAgain)
}
