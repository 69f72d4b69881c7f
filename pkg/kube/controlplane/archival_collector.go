package controlplane

import (
	"context"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/controller-manager/pkg/informerfactory"
)

// The garbage collector needs to see few archival objects: those that have owners or are being deleted, and every
// deletion. For any other owner it keeps a placeholder, and confirms with a GET that the owner exists.

const (
	// firstScanAfter keeps the reading of all archival objects out of the start, which must not slow down with age.
	firstScanAfter = 5 * time.Minute
	// watchFor is long because a watch without a cache gets no bookmarks: each end of it can cost a scan.
	watchFor = 24 * time.Hour
)

// collectorInformers gives the garbage collector sparse informers for archival resources, and shared ones for the rest.
type collectorInformers struct {
	shared   informerfactory.InformerFactory
	sparse   metadatainformer.SharedInformerFactory
	archival []schema.GroupResource
}

func newCollectorInformers(shared informerfactory.InformerFactory, client metadata.Interface, archival []schema.GroupResource) collectorInformers {
	return collectorInformers{shared, metadatainformer.NewSharedInformerFactory(&sparseClient{client: client}, resync), archival}
}

// ForResource implements informerfactory.InformerFactory.
func (c collectorInformers) ForResource(resource schema.GroupVersionResource) (informers.GenericInformer, error) {
	if slices.Contains(c.archival, resource.GroupResource()) {
		return c.sparse.ForResource(resource), nil
	}
	return c.shared.ForResource(resource)
}

// Start implements informerfactory.InformerFactory.
func (c collectorInformers) Start(stop <-chan struct{}) {
	c.shared.Start(stop)
	c.sparse.Start(stop)
}

// sparseClient serves one informer for each resource, across all namespaces.
type sparseClient struct {
	client    metadata.Interface
	resources sync.Map // schema.GroupVersionResource to *sparseResource
}

// Resource implements metadata.Interface.
func (c *sparseClient) Resource(resource schema.GroupVersionResource) metadata.Getter {
	r, _ := c.resources.LoadOrStore(resource, &sparseResource{Getter: c.client.Resource(resource)})
	return r.(*sparseResource)
}

// IsWatchListSemanticsUnSupported makes informers call List, since a streamed list would read every object at the start.
func (*sparseClient) IsWatchListSemanticsUnSupported() bool { return true }

// sparseResource filters the List and Watch of one informer.
type sparseResource struct {
	metadata.Getter
	// shown has the UIDs that the informer holds. They stay in every list until their objects are deleted: the collector
	// would take a missing object for deleted, and delete its dependents.
	shown sync.Map

	mu              sync.Mutex
	listed, watched bool
	complete        bool // a list has covered all objects
}

// Namespace implements metadata.Getter.
func (r *sparseResource) Namespace(string) metadata.ResourceInterface { return r }

func (r *sparseResource) show(object *metav1.PartialObjectMetadata) bool {
	if len(object.OwnerReferences) > 0 || object.DeletionTimestamp != nil {
		r.shown.Store(object.UID, true)
	}
	_, ok := r.shown.Load(object.UID)
	return ok
}

// List implements metadata.ResourceInterface. The first list reads one page, and later ones scan all.
func (r *sparseResource) List(ctx context.Context, _ metav1.ListOptions) (*metav1.PartialObjectMetadataList, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	list, options := &metav1.PartialObjectMetadataList{}, metav1.ListOptions{Limit: archivalPage}
	for {
		page, err := r.Getter.List(ctx, options)
		if err != nil {
			return nil, err
		}
		for _, object := range page.Items {
			if r.show(&object) {
				list.Items = append(list.Items, object)
			}
		}
		if options.Continue = page.Continue; page.Continue == "" || !r.listed {
			list.ResourceVersion, r.listed, r.complete = page.ResourceVersion, true, page.Continue == ""
			return list, nil
		}
	}
}

// Watch implements metadata.ResourceInterface. After an incomplete list, the second watch makes the informer list again.
func (r *sparseResource) Watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	timeout := watchFor
	if !r.complete {
		if r.watched {
			return nil, apierrors.NewResourceExpired("the first list was incomplete")
		}
		timeout = firstScanAfter
	}
	r.watched, options.TimeoutSeconds = true, new(int64(timeout.Seconds()))
	events, err := r.Getter.Watch(ctx, options)
	if err != nil {
		return nil, err
	}
	return watch.Filter(events, func(event watch.Event) (watch.Event, bool) {
		object, ok := event.Object.(*metav1.PartialObjectMetadata)
		switch {
		case !ok || event.Type == watch.Bookmark:
			return event, true
		case event.Type == watch.Deleted:
			r.shown.Delete(object.UID)
			return event, true
		}
		return event, r.show(object)
	}), nil
}
