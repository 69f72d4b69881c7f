package controlplane

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/storagebackend/factory"
	"k8s.io/client-go/tools/cache"
)

// archivalPage is the most objects in a page of an archival resource. Clients must accept a shorter page than they
// asked for, and a decoded custom resource takes ten times its size.
const archivalPage = 250

// archivalOptions serves the resources of Config.Archival straight from the datastore. Upstream has no flag that turns
// off the watch cache of one custom resource.
type archivalOptions struct {
	generic.RESTOptionsGetter
	resources []schema.GroupResource
}

// GetRESTOptions implements generic.RESTOptionsGetter.
func (a archivalOptions) GetRESTOptions(resource schema.GroupResource, example runtime.Object) (generic.RESTOptions, error) {
	options, err := a.RESTOptionsGetter.GetRESTOptions(resource, example)
	if err == nil && slices.Contains(a.resources, resource) {
		options.Decorator = archivalStorage
	}
	return options, err
}

func archivalStorage(config *storagebackend.ConfigForResource, prefix string, key func(runtime.Object) (string, error),
	newObject, newList func() runtime.Object, attrs storage.AttrFunc, triggers storage.IndexerFuncs, indexers *cache.Indexers,
) (storage.Interface, factory.DestroyFunc, error) {
	direct, destroy, err := generic.UndecoratedStorage(config, prefix, key, newObject, newList, attrs, triggers, indexers)
	return shortPages{direct}, destroy, err
}

type shortPages struct{ storage.Interface }

// GetList implements storage.Interface. A list without a limit stays whole.
func (s shortPages) GetList(ctx context.Context, key string, options storage.ListOptions, into runtime.Object) error {
	options.Predicate.Limit = min(options.Predicate.Limit, archivalPage)
	return s.Interface.GetList(ctx, key, options, into)
}
