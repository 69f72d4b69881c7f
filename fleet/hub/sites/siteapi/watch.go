package siteapi

import (
	"context"
	"strconv"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// bookmarkEvery is how often a watcher that wants it learns the version it has reached.
const bookmarkEvery = time.Minute

// Watch implements rest.Watcher.
func (s *storage) Watch(ctx context.Context, o *metainternal.ListOptions) (watch.Interface, error) {
	return s.watchAs(ctx, o, func(_ context.Context, _ watch.EventType, site *api.Site) (runtime.Object, error) {
		return site.DeepCopy(), nil // the server writes into it, and the change is everybody's
	})
}

// shown makes the object of an event of its site.
type shown func(ctx context.Context, kind watch.EventType, site *api.Site) (runtime.Object, error)

func (s *storage) watchAs(ctx context.Context, o *metainternal.ListOptions, show shown) (watch.Interface, error) {
	if o == nil {
		o = &metainternal.ListOptions{}
	}
	after, fromStart := int64(0), true
	if o.ResourceVersion != "" && o.ResourceVersion != "0" {
		v, err := strconv.ParseInt(o.ResourceVersion, 10, 64)
		if err != nil || v < 0 {
			return nil, apierrors.NewBadRequest("resourceVersion " + strconv.Quote(o.ResourceVersion) + " is not one of this server")
		}
		after, fromStart = v, false
	}
	if o.SendInitialEvents != nil {
		fromStart = *o.SendInitialEvents
		if !fromStart && o.ResourceVersion == "" {
			after = s.store.Seen()
		}
	}
	w := &watcher{options: o, show: show, store: s.store, guard: s.guard, scope: s.guard.scope(ctx), out: make(chan watch.Event, 100), stopped: make(chan struct{})}
	var initial *api.SiteList
	if fromStart {
		list, err := s.List(ctx, &metainternal.ListOptions{LabelSelector: o.LabelSelector, FieldSelector: o.FieldSelector})
		if err != nil {
			return nil, err
		}
		initial = list.(*api.SiteList)
		if after, err = strconv.ParseInt(initial.ResourceVersion, 10, 64); err != nil {
			return nil, err
		}
	}
	changes, err := s.store.Watch(min(after, s.store.Seen()))
	if err != nil {
		return nil, asAPI(err, "")
	}
	w.changes, w.after = changes, after
	go w.run(ctx, initial)
	return w, nil
}

// watcher turns changes of sites into the events of one watch.
type watcher struct {
	options *metainternal.ListOptions
	show    shown
	store   *sites.Store
	guard   guard
	scope   access.Scope // of the user, when the watch began
	changes *sites.Watcher
	after   int64
	out     chan watch.Event
	once    sync.Once
	stopped chan struct{}
}

// Stop implements watch.Interface.
func (w *watcher) Stop() { w.once.Do(func() { close(w.stopped) }) }

// ResultChan implements watch.Interface.
func (w *watcher) ResultChan() <-chan watch.Event { return w.out }

func (w *watcher) run(ctx context.Context, initial *api.SiteList) {
	defer close(w.out)
	defer w.changes.Stop()
	if initial != nil {
		for i := range initial.Items {
			if !w.send(ctx, watch.Added, &initial.Items[i]) {
				return
			}
		}
		if o := w.options; o.SendInitialEvents != nil && o.AllowWatchBookmarks && !w.send(ctx, watch.Bookmark, w.bookmark(true)) {
			return
		}
	}
	tick := time.NewTicker(bookmarkEvery)
	defer tick.Stop()
	for {
		grants := w.guard.changed()
		if w.guard.scope(ctx).String() != w.scope.String() { // what may be seen is another set now
			w.expire(ctx)
			return
		}
		select {
		case <-grants:
		case <-ctx.Done():
			return
		case <-w.stopped:
			return
		case <-tick.C:
			if w.options.AllowWatchBookmarks && !w.send(ctx, watch.Bookmark, w.bookmark(false)) {
				return
			}
		case e, ok := <-w.changes.Events():
			if !ok {
				w.expire(ctx)
				return
			}
			if e.Version <= w.after {
				continue
			}
			w.after = e.Version
			var err error
			if e.Site, err = teamview.Site(ctx, w.store, w.scope, e.Site); err != nil {
				w.send(ctx, watch.Error, &apierrors.NewInternalError(err).ErrStatus)
				return
			}
			if kind := w.kind(e); kind != "" && !w.send(ctx, kind, e.Site) {
				return
			}
		}
	}
}

// kind is what a change looks like through the watch's selectors, or nothing.
func (w *watcher) kind(e sites.Event) watch.EventType {
	now := !e.Deleted && selects(w.options, e.Site) && sees(w.scope, e.Site.Labels)
	before := !e.Created && sees(w.scope, e.Before) && (w.options.LabelSelector == nil || w.options.LabelSelector.Matches(labels.Set(e.Before)))
	if before && w.options.FieldSelector != nil && !w.options.FieldSelector.Empty() {
		// Other fields than the name are not known as they were; telling that something is gone twice does no harm.
		name, ok := exactName(w.options.FieldSelector)
		before = !ok || name == e.Site.Name
	}
	switch {
	case now && before:
		return watch.Modified
	case now:
		return watch.Added
	case before:
		return watch.Deleted
	}
	return ""
}

func (w *watcher) bookmark(endOfInitial bool) *api.Site {
	mark := &api.Site{ObjectMeta: metav1.ObjectMeta{ResourceVersion: strconv.FormatInt(w.after, 10)}}
	if endOfInitial {
		mark.Annotations = map[string]string{metav1.InitialEventsAnnotationKey: "true"}
	}
	return mark
}

// expire tells the client to list again.
func (w *watcher) expire(ctx context.Context) {
	status := apierrors.NewResourceExpired("too many changes at once; list again").Status()
	w.send(ctx, watch.Error, &status)
}

func (w *watcher) send(ctx context.Context, kind watch.EventType, obj runtime.Object) bool {
	if site, ok := obj.(*api.Site); ok {
		var err error
		if obj, err = w.show(ctx, kind, site); err != nil {
			w.send(ctx, watch.Error, &apierrors.NewInternalError(err).ErrStatus)
			return false
		}
	}
	select {
	case w.out <- watch.Event{Type: kind, Object: obj}:
		return true
	case <-ctx.Done():
	case <-w.stopped:
	}
	return false
}
