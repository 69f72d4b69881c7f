package controlplane

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	quota "k8s.io/apiserver/pkg/quota/v1/generic"
	cacheddiscovery "k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	"k8s.io/controller-manager/pkg/informerfactory"
	"k8s.io/kubernetes/pkg/controller/clusterroleaggregation"
	"k8s.io/kubernetes/pkg/controller/garbagecollector"
	"k8s.io/kubernetes/pkg/controller/namespace"
	"k8s.io/kubernetes/pkg/controller/resourcequota"
	"k8s.io/kubernetes/pkg/controller/serviceaccount"

	"k8s.io/klog/v2"

	"github.com/atollhq/atoll/pkg/kube/election"
)

// Without these controllers the API is not whole: a deleted namespace would stay for ever, owned objects would outlive their owners,
// quotas would bind nobody, and roles would not aggregate.

const (
	workers = 2
	// resync of informers and of the lists of kinds that come and go with custom resources.
	resync     = 12 * time.Hour
	kindsEvery = 30 * time.Second
)

// ignoredByCollector are kinds without owners that change all the time.
var ignoredByCollector = map[schema.GroupResource]struct{}{
	{Group: "", Resource: "events"}:              {},
	{Group: "events.k8s.io", Resource: "events"}: {},
}

// runControllers works until ctx ends: at once when this process is the only one, else while it leads.
func (s *Server) runControllers(ctx context.Context, config *rest.Config) {
	work := func(ctx context.Context) error { return controllers(ctx, config, s.cfg.Archival) }
	if s.cfg.Identity != "" {
		client, err := kubernetes.NewForConfig(config)
		if err != nil {
			s.log.Error("the control plane's controllers do not run", "err", err)
			return
		}
		elected := election.New(election.Config{Name: "atoll-hub-controllers", Identity: s.cfg.Identity, Client: client}, work, s.log)
		work = func(ctx context.Context) error { return elected.Run(ctx, func() {}) }
	}
	for ctx.Err() == nil {
		if err := work(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("the control plane's controllers ended, starting them again", "err", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(5 * time.Second):
		}
	}
}

// controllers makes the controllers anew and runs them until ctx ends.
func controllers(ctx context.Context, config *rest.Config, archival []schema.GroupResource) error {
	uncounted := maps.Clone(ignoredByCollector)
	for _, resource := range archival {
		uncounted[resource] = struct{}{}
	}
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	objects, err := metadata.NewForConfig(config)
	if err != nil {
		return err
	}
	shared := informers.NewSharedInformerFactory(client, resync)
	both := informerfactory.NewInformerFactory(shared, metadatainformer.NewSharedInformerFactory(objects, resync))
	mapper := restmapper.NewDeferredDiscoveryRESTMapper(cacheddiscovery.NewMemCacheClient(client.Discovery()))
	kinds := discoverer(ctx, client)
	started := make(chan struct{})
	logger := klog.FromContext(ctx)

	namespaces := namespace.NewNamespaceController(ctx, client, objects, kinds,
		shared.Core().V1().Namespaces(), resync, corev1.FinalizerKubernetes)
	roles := clusterroleaggregation.NewClusterRoleAggregation(shared.Rbac().V1().ClusterRoles(), client.RbacV1())
	accounts, err := serviceaccount.NewServiceAccountsController(logger, shared.Core().V1().ServiceAccounts(), shared.Core().V1().Namespaces(),
		client, serviceaccount.DefaultServiceAccountsControllerOptions())
	if err != nil {
		return fmt.Errorf("service accounts: %w", err)
	}
	collector, err := garbagecollector.NewGarbageCollector(ctx, client, objects, mapper, ignoredByCollector,
		newCollectorInformers(both, objects, archival), started)
	if err != nil {
		return fmt.Errorf("garbage collector: %w", err)
	}
	quotas, err := resourcequota.NewController(ctx, &resourcequota.ControllerOptions{
		QuotaClient:               client.CoreV1(),
		ResourceQuotaInformer:     shared.Core().V1().ResourceQuotas(),
		ResyncPeriod:              func() time.Duration { return 5 * time.Minute },
		ReplenishmentResyncPeriod: func() time.Duration { return resync },
		InformerFactory:           both,
		DiscoveryFunc:             kinds,
		IgnoredResourcesFunc:      func() map[schema.GroupResource]struct{} { return uncounted },
		InformersStarted:          started,
		Registry:                  quota.NewRegistry(nil), // Sync adds a count for every kind that is found
	})
	if err != nil {
		return fmt.Errorf("quotas: %w", err)
	}
	both.Start(ctx.Done())
	close(started)

	var wg sync.WaitGroup
	wg.Go(func() { namespaces.Run(ctx, workers) })
	wg.Go(func() { roles.Run(ctx, workers) })
	wg.Go(func() { accounts.Run(ctx, workers) })
	wg.Go(func() { collector.Run(ctx, workers, kindsEvery) })
	wg.Go(func() { collector.Sync(ctx, client.Discovery(), kindsEvery) })
	wg.Go(func() { quotas.Run(ctx, workers) })
	wg.Go(func() { quotas.Sync(ctx, kinds, kindsEvery) })
	wg.Wait()
	shared.Shutdown()
	if ctx.Err() == nil {
		return errors.New("ended without being asked to")
	}
	return nil
}

// discoverer lists the kinds with namespaces. It waits until the server answers: the namespace controller ends the process when it gets no
// kind at all, which happens while the server is busy with its start.
func discoverer(ctx context.Context, client kubernetes.Interface) func() ([]*metav1.APIResourceList, error) {
	return func() ([]*metav1.APIResourceList, error) {
		for {
			lists, err := client.Discovery().ServerPreferredNamespacedResources()
			if len(lists) > 0 {
				return lists, err
			}
			select {
			case <-ctx.Done():
				// Something that is always true, for the caller that would end the process.
				return []*metav1.APIResourceList{{GroupVersion: "v1"}}, err
			case <-time.After(time.Second):
			}
		}
	}
}
