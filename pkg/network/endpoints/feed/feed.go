// Package feed offers a changing set of Kubernetes objects to informers in the same process, as an API server would.
//
// A Feed numbers its own resource versions, because its objects change while the stored ones do not. It keeps no
// history: a watch sends the difference between what it has sent and the current set, so a slow reader holds up nobody.
package feed

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/loop"
)

// Object is a Kubernetes object of a built-in kind.
type Object interface {
	metav1.Object
	runtime.Object
}

// Feed holds the objects of one kind.
type Feed struct {
	kind   schema.GroupVersionKind
	fields func(Object) fields.Set
	filled chan struct{} // closed by the first Replace

	mu      sync.Mutex
	current *snapshot
}

// snapshot is never modified once it is current.
type snapshot struct {
	version  uint64
	entries  map[cache.ObjectName]*entry
	replaced chan struct{}
}

type entry struct {
	version        uint64
	source, served Object // served is a copy with the feed's resource version
}

// New returns a feed whose readers wait for the first Replace. selectable returns the fields that a field selector may
// name; it may be nil.
func New(kind schema.GroupVersionKind, selectable func(Object) fields.Set) *Feed {
	if selectable == nil {
		selectable = func(Object) fields.Set { return nil }
	}
	empty := &snapshot{version: 1, replaced: make(chan struct{})}
	return &Feed{kind: kind, fields: selectable, filled: make(chan struct{}), current: empty}
}

// Replace makes objects the content of f. The caller must not modify them afterwards.
func Replace[T Object](f *Feed, objects []T) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.current
	next := &snapshot{version: old.version, entries: map[cache.ObjectName]*entry{}, replaced: make(chan struct{})}
	for _, object := range objects {
		name := cache.MetaObjectToName(object)
		e := old.entries[name]
		if e == nil || (e.source != Object(object) && !equality.Semantic.DeepEqual(e.source, object)) {
			next.version++
			e = &entry{version: next.version, source: object, served: f.stamp(object, next.version)}
		}
		next.entries[name] = e
	}
	switch {
	case old.entries == nil:
		close(f.filled)
	case next.version == old.version && len(next.entries) == len(old.entries):
		return
	}
	next.version++ // for deletions
	f.current = next
	close(old.replaced)
}

func (f *Feed) stamp(object runtime.Object, version uint64) Object {
	out := object.DeepCopyObject().(Object)
	out.GetObjectKind().SetGroupVersionKind(f.kind)
	out.SetResourceVersion(strconv.FormatUint(version, 10))
	return out
}

func (f *Feed) latest(ctx context.Context) (*snapshot, error) {
	if !loop.Wait(ctx, f.filled) {
		return nil, ctx.Err()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current, nil
}

type selection map[cache.ObjectName]*entry

// selector returns a function that picks the entries which the options ask for.
func (f *Feed) selector(options metav1.ListOptions) (func(*snapshot) selection, error) {
	byLabel, err := labels.Parse(options.LabelSelector)
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	byField, err := fields.ParseSelector(options.FieldSelector)
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	blank, err := scheme.Scheme.New(f.kind)
	if err != nil {
		return nil, err
	}
	for _, r := range byField.Requirements() {
		if !f.fields(blank.(Object)).Has(r.Field) {
			return nil, apierrors.NewBadRequest("field label not supported: " + r.Field)
		}
	}
	return func(s *snapshot) selection {
		picked := selection{}
		for name, e := range s.entries {
			if byLabel.Matches(labels.Set(e.served.GetLabels())) && (byField.Empty() || byField.Matches(f.fields(e.served))) {
				picked[name] = e
			}
		}
		return picked
	}, nil
}

// List returns the current objects of all namespaces, in one page.
func (f *Feed) List(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
	pick, err := f.selector(options)
	if err != nil {
		return nil, err
	}
	s, err := f.latest(ctx)
	if err != nil {
		return nil, err
	}
	kind := f.kind.GroupVersion().WithKind(f.kind.Kind + "List")
	list, err := scheme.Scheme.New(kind)
	if err != nil {
		return nil, err
	}
	var items []runtime.Object
	for _, e := range pick(s) {
		items = append(items, e.served)
	}
	list.GetObjectKind().SetGroupVersionKind(kind)
	list.(metav1.ListInterface).SetResourceVersion(strconv.FormatUint(s.version, 10))
	return list, meta.SetList(list, items)
}

// Watch follows the objects of all namespaces until ctx ends or the watch is stopped. A watch from an earlier resource
// version fails as expired, after which an informer lists again.
func (f *Feed) Watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	pick, err := f.selector(options)
	if err != nil {
		return nil, err
	}
	s, err := f.latest(ctx)
	if err != nil {
		return nil, err
	}
	var first []watch.Event
	switch from := options.ResourceVersion; {
	case options.SendInitialEvents != nil && *options.SendInitialEvents:
		blank, err := scheme.Scheme.New(f.kind)
		if err != nil {
			return nil, err
		}
		end := f.stamp(blank, s.version)
		end.SetAnnotations(map[string]string{metav1.InitialEventsAnnotationKey: "true"})
		first = append(f.difference(nil, pick(s), s.version), watch.Event{Type: watch.Bookmark, Object: end})
	case from == "" || from == "0":
		first = f.difference(nil, pick(s), s.version)
	case from != strconv.FormatUint(s.version, 10):
		return nil, apierrors.NewResourceExpired("too old resource version: " + from)
	}
	events := make(chan watch.Event)
	w := watch.NewProxyWatcher(events)
	go func() {
		defer close(events)
		f.follow(ctx, s, pick, first, events, w.StopChan())
	}()
	return w, nil
}

func (f *Feed) follow(ctx context.Context, s *snapshot, pick func(*snapshot) selection, pending []watch.Event,
	events chan<- watch.Event, stop <-chan struct{},
) {
	sent := pick(s)
	for {
		out, replaced, event := events, s.replaced, watch.Event{}
		if len(pending) > 0 {
			event, replaced = pending[0], nil
		} else {
			out = nil
		}
		select {
		case out <- event:
			pending = pending[1:]
		case <-replaced:
			f.mu.Lock()
			s = f.current
			f.mu.Unlock()
			next := pick(s)
			pending, sent = f.difference(sent, next, s.version), next
		case <-stop:
			return
		case <-ctx.Done():
			return
		}
	}
}

// difference returns events in the order of their versions. Deletions come last, so that an endpoint which moves from
// one slice to another is never absent.
func (f *Feed) difference(before, after selection, version uint64) (events []watch.Event) {
	byVersion := func(a, b *entry) int { return cmp.Compare(a.version, b.version) }
	for _, e := range slices.SortedFunc(maps.Values(after), byVersion) {
		switch old := before[cache.MetaObjectToName(e.served)]; {
		case old == nil:
			events = append(events, watch.Event{Type: watch.Added, Object: e.served})
		case old != e:
			events = append(events, watch.Event{Type: watch.Modified, Object: e.served})
		}
	}
	for name, e := range before {
		if after[name] == nil {
			// Not the snapshot's version: a reader that stops among the deletions must not resume from there.
			events = append(events, watch.Event{Type: watch.Deleted, Object: f.stamp(e.served, version-1)})
		}
	}
	return events
}
