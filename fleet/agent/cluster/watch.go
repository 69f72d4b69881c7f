package cluster

import (
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// Watcher watches the kinds of which apps have objects, by label and metadata alone, and tells which object is not as it was. What it
// remembers of an object is its name, its version and a fingerprint.
type Watcher struct {
	c    *Cluster
	tell func(app string, r Ref, content bool)
	log  *slog.Logger

	mu      sync.Mutex
	kinds   map[string]map[schema.GroupVersionKind]bool // of each app
	running map[schema.GroupVersionKind]context.CancelFunc
	wg      sync.WaitGroup
}

func NewWatcher(c *Cluster, tell func(string, Ref, bool), log *slog.Logger) *Watcher {
	return &Watcher{c: c, tell: tell, log: log, kinds: map[string]map[schema.GroupVersionKind]bool{}, running: map[schema.GroupVersionKind]context.CancelFunc{}}
}

// Follow watches the kinds of an app from now on; those that no app has any more end.
func (w *Watcher) Follow(app string, refs []Ref) {
	w.mu.Lock()
	defer w.mu.Unlock()
	mine := map[schema.GroupVersionKind]bool{}
	for _, r := range refs {
		mine[r.GVK()] = true
	}
	w.kinds[app] = mine
	wanted := map[schema.GroupVersionKind]bool{}
	for _, k := range w.kinds {
		maps.Copy(wanted, k)
	}
	for gvk, stop := range w.running {
		if !wanted[gvk] {
			stop()
			delete(w.running, gvk)
		}
	}
	for gvk := range wanted {
		if w.running[gvk] == nil {
			w.start(gvk)
		}
	}
}

func (w *Watcher) start(gvk schema.GroupVersionKind) {
	mapping, err := w.c.Mapper.RESTMapping(gvk.GroupKind(), gvk.Version)
	if err != nil {
		return // not known yet; the next look at the app tries again
	}
	ctx, cancel := context.WithCancel(context.Background())
	informer := metadatainformer.NewFilteredMetadataInformer(w.c.metadata, mapping.Resource, metav1.NamespaceAll, 0, cache.Indexers{},
		func(o *metav1.ListOptions) { o.LabelSelector = takeover.LabelApp }).Informer()
	_ = informer.SetTransform(fingerprint) // fails only once it runs
	_ = informer.SetWatchErrorHandler(func(_ *cache.Reflector, err error) { w.log.Debug("watch", "kind", gvk.Kind, "err", err) })
	_, _ = informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		UpdateFunc: func(before, after any) { w.changed(gvk, before, after) },
		DeleteFunc: func(last any) {
			if gone, ok := last.(cache.DeletedFinalStateUnknown); ok {
				last = gone.Obj
			}
			w.changed(gvk, last, nil)
		},
	})
	w.running[gvk] = cancel
	w.wg.Go(func() { informer.Run(ctx.Done()) })
}

func (w *Watcher) Stop() {
	w.mu.Lock()
	for _, stop := range w.running {
		stop()
	}
	clear(w.running)
	w.mu.Unlock()
	w.wg.Wait()
}

// markPrint keeps the fingerprint among the labels of what is remembered.
const markPrint = "print"

// fingerprint reduces an object to what is needed to see that somebody has changed it: not its status.
func fingerprint(in any) (any, error) {
	o, ok := in.(*metav1.PartialObjectMetadata)
	if !ok {
		return in, nil
	}
	if _, done := o.Labels[markPrint]; done && len(o.Labels) == 2 {
		return o, nil
	}
	h := fnv.New64a()
	for _, set := range []map[string]string{o.Labels, o.Annotations} {
		for _, k := range slices.Sorted(maps.Keys(set)) {
			if k != "deployment.kubernetes.io/revision" { // which a controller counts up
				fmt.Fprintf(h, "%s=%s;", k, set[k])
			}
		}
		h.Write([]byte{0})
	}
	if o.Generation > 0 {
		fmt.Fprint(h, o.Generation)
	} else {
		fmt.Fprint(h, o.ResourceVersion) // kinds without a generation have no status either
	}
	return &metav1.PartialObjectMetadata{TypeMeta: o.TypeMeta, ObjectMeta: metav1.ObjectMeta{
		Name: o.Name, Namespace: o.Namespace, ResourceVersion: o.ResourceVersion, UID: o.UID,
		Labels: map[string]string{takeover.LabelApp: o.Labels[takeover.LabelApp], markPrint: strconv.FormatUint(h.Sum64(), 36)},
	}}, nil
}

func (w *Watcher) changed(gvk schema.GroupVersionKind, before, after any) {
	old, ok := before.(*metav1.PartialObjectMetadata)
	if !ok {
		return
	}
	r := Ref{gvk.Group, gvk.Version, gvk.Kind, old.Namespace, old.Name}
	now, ok := after.(*metav1.PartialObjectMetadata)
	switch {
	case !ok:
		w.tell(old.Labels[takeover.LabelApp], r, true)
	case now.ResourceVersion == old.ResourceVersion:
	default:
		w.tell(old.Labels[takeover.LabelApp], r, now.Labels[markPrint] != old.Labels[markPrint])
	}
}
