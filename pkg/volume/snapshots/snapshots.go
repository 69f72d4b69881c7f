// Package snapshots implements VolumeSnapshots (snapshot.storage.k8s.io/v1) of replicated volumes. It does on the
// datastore's leader what the snapshot controller and the CSI snapshotter sidecar do elsewhere.
//
// A snapshot's content is a read-only replicated volume of its own. Every pass starts from the API's objects and the
// volumes' records, so a new leader continues where the old one ended. Object names and finalizers are upstream's, so
// that a site may also run upstream's controller for another driver.
package snapshots

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// The pause between passes grows from firstPause to lastPause while a snapshot waits for something that is not
	// watched here: a claim, a class, or the copying of its content.
	firstPause = 250 * time.Millisecond
	lastPause  = 5 * time.Second
	// idlePause is how soon a snapshot that has lost its content stops being ready.
	idlePause   = time.Minute
	stepTimeout = 20 * time.Second
)

// Site is the site's volumes.
type Site interface {
	Get(ctx context.Context, id string) (api.Volume, error)
	Create(ctx context.Context, spec api.Spec) (api.Volume, error)
	Delete(ctx context.Context, id string) error
}

// Controller serves VolumeSnapshots.
type Controller struct {
	Client  dynamic.Interface
	Claims  listers.PersistentVolumeClaimLister
	Volumes listers.PersistentVolumeLister
	Site    Site
	Log     *slog.Logger
}

// Run installs the CRDs and a default VolumeSnapshotClass where they are missing, and reconciles until ctx ends. Only
// one server of a site may run it at a time.
func (c *Controller) Run(ctx context.Context) {
	for failures := 0; ; failures++ {
		err := c.serve(ctx)
		if ctx.Err() != nil {
			return
		}
		if failures > 2 { // earlier failures are usually a change of leader
			c.Log.Warn("volume snapshots are not served", "err", err)
		}
		if !retry.Sleep(ctx, retry.Delay(time.Second, idlePause, failures)) {
			return
		}
	}
}

func (c *Controller) serve(ctx context.Context) error {
	foreign, err := c.install(ctx)
	if err != nil {
		return err
	}
	var informers sync.WaitGroup
	defer informers.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	changed := make(chan struct{}, 1)
	snapshots, snapshotsErr := newInformer(c.snapshots("").client, changed, stop)
	contents, contentsErr := newInformer(c.contents().client, changed, stop)
	if err := errors.Join(snapshotsErr, contentsErr); err != nil {
		return err
	}
	informers.Go(func() { snapshots.RunWithContext(ctx) })
	informers.Go(func() { contents.RunWithContext(ctx) })
	if !cache.WaitForCacheSync(ctx.Done(), snapshots.HasSynced, contents.HasSynced) {
		return context.Cause(ctx)
	}
	backoff := retry.Backoff{First: firstPause, Max: lastPause}
	for {
		p := pass{Controller: c, foreign: foreign}
		wait := idlePause
		p.run(ctx, cached[snapshotv1.VolumeSnapshot](snapshots), cached[snapshotv1.VolumeSnapshotContent](contents))
		if p.waiting {
			wait = backoff.Next()
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-changed:
			backoff.Reset()
		case <-time.After(wait):
		}
	}
}

// pass is one reconciliation of all snapshots and contents.
type pass struct {
	*Controller
	// foreign means that somebody else installed the CRDs, so another controller may be serving other drivers.
	foreign      bool
	knownContent map[string]*snapshotv1.VolumeSnapshotContent
	waiting      bool // the next pass is due soon
}

func (p *pass) run(ctx context.Context, snapshots []*snapshotv1.VolumeSnapshot, contents []*snapshotv1.VolumeSnapshotContent) {
	try := func(o metav1.Object, step func(context.Context) error) {
		within, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		if err := step(within); err != nil {
			p.waiting = true
			p.Log.Debug("volume snapshot not reconciled", "namespace", o.GetNamespace(), "name", o.GetName(), "err", err)
		}
	}
	p.knownContent = map[string]*snapshotv1.VolumeSnapshotContent{}
	for _, content := range contents {
		p.knownContent[content.Name] = content
		if content.Spec.Driver == api.DriverName {
			try(content, func(ctx context.Context) error { return p.reconcileContent(ctx, content) })
		}
	}
	for _, snapshot := range snapshots {
		try(snapshot, func(ctx context.Context) error { return p.reconcileSnapshot(ctx, snapshot) })
	}
}

// newInformer signals each change, and calls stop when the kind is no longer served.
func newInformer(client dynamic.ResourceInterface, changed chan<- struct{}, stop func(error)) (cache.SharedIndexInformer, error) {
	i := cache.NewSharedIndexInformer(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			list, err := client.List(ctx, options)
			if apierrors.IsNotFound(err) {
				stop(errors.New("a CRD of VolumeSnapshots was deleted"))
			}
			return list, err
		},
		WatchFuncWithContext: func(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
			return client.Watch(ctx, options)
		},
	}, &unstructured.Unstructured{}, 0, nil)
	signal := func(any) {
		loop.Wake(changed)
	}
	_, err := i.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: signal, DeleteFunc: signal, UpdateFunc: func(_, o any) { signal(o) },
	})
	return i, err
}

// cached returns copies of the cached objects. The CRDs' schemas rule out an object that cannot be decoded.
func cached[T any](i cache.SharedIndexInformer) (objects []*T) {
	for _, item := range i.GetStore().List() {
		if object, err := decode[T](item.(*unstructured.Unstructured), nil); err == nil {
			objects = append(objects, object)
		}
	}
	return objects
}
