package devices

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
)

func resource(plural string) schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: settings.Group, Version: "v1", Resource: plural}
}

// object is a Device or a DeviceModel in a cache, at a fraction of the size of the unstructured form.
type object struct {
	metav1.ObjectMeta
	spec    device.Spec
	model   device.Model
	status  Status
	origins map[string]origin // of the desired values
	err     error
}

// origin says who has set a desired value.
type origin struct {
	standing bool
	at       time.Time // no earlier than the value was set
}

// standingManagers are the field managers of the fleet agent and of the servers' manifests directory. Everybody else,
// apps included, sets values "by hand".
func standingManagers() []string { return []string{"atoll-fleet", "atoll"} }

// compact is the informers' transform. An object that cannot be decoded is kept, so that its device shows the error.
func compact(in any) (any, error) {
	u, ok := in.(*unstructured.Unstructured)
	if !ok {
		return in, nil
	}
	o := &object{ObjectMeta: metav1.ObjectMeta{
		Name: u.GetName(), UID: u.GetUID(), ResourceVersion: u.GetResourceVersion(), Generation: u.GetGeneration(),
		CreationTimestamp: u.GetCreationTimestamp(),
	}}
	if u.GetKind() == device.ModelKind {
		o.err = convert(u.Object["spec"], &o.model)
		return o, nil
	}
	o.err, o.origins = convert(u.Object["spec"], &o.spec), originsOf(u.GetManagedFields())
	if convert(u.Object["status"], &o.status) != nil {
		o.status = Status{} // the leader replaces it
	}
	return o, nil
}

func convert(from, into any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// originsOf reads the owners of spec.desired. A value without an owner has the zero time, and has therefore expired.
func originsOf(entries []metav1.ManagedFieldsEntry) map[string]origin {
	origins := map[string]origin{}
	for _, e := range entries {
		var fields struct {
			Spec struct {
				Desired map[string]struct{} `json:"f:desired"`
			} `json:"f:spec"`
		}
		if e.FieldsV1 == nil || e.Subresource != "" || json.Unmarshal(e.FieldsV1.GetRawBytes(), &fields) != nil {
			continue
		}
		for key := range fields.Spec.Desired {
			if len(key) <= len("f:") {
				continue
			}
			o := origins[key[len("f:"):]]
			o.standing = o.standing || slices.Contains(standingManagers(), e.Manager)
			if e.Time != nil && (o.at.IsZero() || e.Time.Time.Before(o.at)) {
				o.at = e.Time.UTC()
			}
			origins[key[len("f:"):]] = o
		}
	}
	return origins
}

// follow keeps a cache of one kind until ctx ends, and calls changed for each event.
func follow(ctx context.Context, running *sync.WaitGroup, client dynamic.ResourceInterface, changed func()) (cache.Store, func() bool) {
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: listThenWatch{&cache.ListWatch{
			ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
				o.ResourceVersion = "0" // the API server's cache also answers without quorum
				return client.List(ctx, o)
			},
			WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) { return client.Watch(ctx, o) },
		}},
		ObjectType: &unstructured.Unstructured{}, Transform: compact,
		Handler: cache.ResourceEventHandlerFuncs{
			AddFunc: func(any) { changed() }, UpdateFunc: func(_, _ any) { changed() }, DeleteFunc: func(any) { changed() },
		},
	})
	running.Go(func() { informer.RunWithContext(ctx) })
	return store, informer.HasSynced
}

// listThenWatch turns off the streaming list, which asks for a consistent read.
type listThenWatch struct{ *cache.ListWatch }

func (listThenWatch) IsWatchListSemanticsUnSupported() bool { return true }

func objectsIn(store cache.Store) (all []*object) {
	for _, item := range store.List() {
		if o, ok := item.(*object); ok {
			all = append(all, o)
		}
	}
	return all
}
