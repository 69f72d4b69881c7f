package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/prose"
)

// refreshEvery is how soon a change appears.
const refreshEvery = 300 * time.Millisecond

// board caches the rollouts, releases, apps and host updates that the dashboard shows.
type board struct {
	fleet     *dashboard.Fleet
	log       *slog.Logger
	releases  shownReleases
	dirty     atomic.Bool
	informers atomic.Pointer[dynamicinformer.DynamicSharedInformerFactory] // nil until the cache has been filled

	shown map[*api.Rollout]dashboard.Rollout // only rolloutViews uses this
}

func newBoard(fleet *dashboard.Fleet) *board {
	return &board{fleet: fleet, releases: shownReleases{byName: map[string]dashboard.Release{}}}
}

// ConnectBoard must be called before Run.
func (b *Backend) ConnectBoard() {
	b.board.releases.sites, b.board.releases.objects, b.board.log = b.cfg.Sites, b.cfg.Objects, b.cfg.Log
}

// start fills the cache and keeps it current until ctx ends. stop waits for the informers to exit.
func (b *board) start(ctx context.Context, apiClient *objects.Client) (stop func(), err error) {
	factory := dynamicinformer.NewDynamicSharedInformerFactory(apiClient, 0)
	if err := errors.Join(follow[api.Rollout](b, factory), follow[api.App](b, factory), follow[api.HostUpdate](b, factory)); err != nil {
		return nil, err
	}
	reselect := func(any) { b.releases.stale.Store(true) }
	_, err = factory.ForResource(objects.Rollouts).Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: reselect, DeleteFunc: reselect})
	if err != nil {
		return nil, err
	}
	factory.Start(ctx.Done())
	if factory.WaitForCacheSync(ctx.Done()); ctx.Err() != nil {
		factory.Shutdown()
		return nil, ctx.Err()
	}
	b.informers.Store(&factory)
	b.reselect(ctx)
	b.publish()
	return factory.Shutdown, nil
}

// refresh publishes changes until ctx ends.
func (b *board) refresh(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { b.releases.follow(ctx, func() { b.dirty.Store(true) }) })
	selected := time.Now()
	for range loop.Every(ctx, refreshEvery) {
		dirty := b.dirty.Swap(false) // first, so that a new rollout is not published before its release
		if b.releases.stale.Swap(false) || time.Since(selected) > reselectEvery {
			dirty, selected = b.reselect(ctx) || dirty, time.Now()
		}
		if dirty {
			b.publish()
		}
	}
}

// reselect leaves a failure to the next change or to reselectEvery.
func (b *board) reselect(ctx context.Context) (changed bool) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	changed, err := b.releases.reselect(ctx, cached[*api.Rollout](b))
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		b.log.Warn("the dashboard's releases are behind", "err", err)
	}
	return changed
}

// follow caches a kind as typed objects, and hides an object that does not decode. With such an object stored,
// wrangler's cache would never sync, and the hub would not become ready.
func follow[T any](b *board, factory dynamicinformer.DynamicSharedInformerFactory) error {
	informer := factory.ForResource(kinds.Of[*T]().Resource).Informer()
	mark := func(any) { b.dirty.Store(true) }
	_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: mark, UpdateFunc: func(_, o any) { mark(o) }, DeleteFunc: mark})
	return errors.Join(err, informer.SetTransform(func(o any) (any, error) {
		if u, ok := o.(*unstructured.Unstructured); ok {
			if typed, err := kinds.Decode[T](u); err == nil {
				return typed, nil
			}
		}
		return o, nil
	}))
}

// cached returns the objects of a followed kind by name.
func cached[P metav1.Object](b *board) map[string]P {
	all := map[string]P{}
	if factory := b.informers.Load(); factory != nil {
		for _, o := range (*factory).ForResource(kinds.Of[P]().Resource).Informer().GetStore().List() {
			if typed, ok := o.(P); ok {
				all[typed.GetName()] = typed
			}
		}
	}
	return all
}

func views[P metav1.Object, V any](b *board, view func(P) V) []V {
	all := []V{}
	for _, o := range cached[P](b) {
		all = append(all, view(o))
	}
	return all
}

// rolloutViews converts only the rollouts that the informer has replaced: a push changes few of the hundred.
func (b *board) rolloutViews() []dashboard.Rollout {
	before := b.shown
	b.shown = make(map[*api.Rollout]dashboard.Rollout, len(before))
	return views(b, func(r *api.Rollout) dashboard.Rollout {
		view, known := before[r]
		if !known {
			view = rolloutView(r)
		}
		b.shown[r] = view
		return view
	})
}

// publish hands the whole cache to the dashboard.
func (b *board) publish() {
	b.fleet.SetBoard(b.rolloutViews(), b.releases.all(), views(b, appView))
}

// release returns a release and its predecessor from the same source.
func (b *board) release(name string) (rel, before *api.Release) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	rel, before, err := b.releases.withPredecessor(ctx, name)
	if err != nil {
		if !errors.Is(err, sites.ErrNotFound) {
			b.log.Warn("a release cannot be read", "release", name, "err", err)
		}
		return nil, nil
	}
	return rel, before
}

func isReleaseName(name string) bool {
	_, ok := assignment.ReleaseNumber(name)
	return ok
}

// Rollouts returns the cached rollouts, which callers must not change. ok is false until they have been read.
func (b *Backend) Rollouts() (all []*api.Rollout, ok bool) {
	ok = b.board.informers.Load() != nil
	return slices.Collect(maps.Values(cached[*api.Rollout](b.board))), ok
}

// Apps returns the cached apps, which callers must not change.
func (b *Backend) Apps() []*api.App { return slices.Collect(maps.Values(cached[*api.App](b.board))) }

// CachedRollouts returns all rollouts, which callers must not change.
func (b *Backend) CachedRollouts() []*api.Rollout {
	return slices.Collect(maps.Values(cached[*api.Rollout](b.board)))
}

// HostUpdates returns the cached host updates, which callers must not change. They are read together with the rollouts.
func (b *Backend) HostUpdates() []*api.HostUpdate {
	return slices.Collect(maps.Values(cached[*api.HostUpdate](b.board)))
}

// SetAlerts tells the pages that the alerts have changed.
func (b *Backend) SetAlerts(summary dashboard.AlertSummary) { b.fleet.SetAlerts(summary) }

func (b *board) app(name string) *api.App { return cached[*api.App](b)[name] }

func releaseView(r *api.Release) dashboard.Release {
	out := dashboard.Release{
		Name: r.Name, Number: r.Spec.Number, Commit: r.Spec.Commit, Title: r.Spec.Title, Message: r.Spec.Message, Author: r.Spec.Author, PushedBy: r.Spec.PushedBy,
		At: r.CreationTimestamp.UTC(), Apps: map[string][]string{}, Team: r.Labels[api.LabelTeam],
	}
	for _, c := range r.Spec.Commits {
		out.Commits = append(out.Commits, dashboard.Commit(c))
		if c.Source == cmp.Or(out.Team, objects.DefaultSource) { // no user's repository has the composed commit
			out.Commit = c.Commit
		}
	}
	for _, a := range r.Spec.Apps {
		for _, v := range a.Variants {
			out.Apps[a.Name] = append(out.Apps[a.Name], v.Digest)
		}
	}
	return out
}

func appView(a *api.App) dashboard.App {
	n := a.Status.Sites
	return dashboard.App{
		Name: a.Name, Engine: a.Spec.Engine, Release: a.Status.Release, Total: n.Total, Ready: n.Ready, Failed: n.Failed, Pending: n.Pending,
		Team: a.Labels[api.LabelTeam],
	}
}

func rolloutView(r *api.Rollout) dashboard.Rollout {
	st := &r.Status
	out := dashboard.Rollout{
		Name: r.Name, Release: r.Spec.Release, Apps: r.Spec.Apps, State: st.State, Message: st.Message, Wave: st.Wave, Waves: []dashboard.Wave{},
		Totals: countsView(st.Totals), Team: r.Labels[api.LabelTeam],
		HaltAt: st.HaltAt, Failures: st.Failures, Hold: r.Spec.Hold, Undo: r.Spec.Undo, Reason: r.Spec.Reason, By: st.By, Override: r.Spec.Override,
		Previous: st.DefaultUndo(), UndoNote: st.UndoNote, Since: r.CreationTimestamp.UTC(), Real: assignment.MadeByHub(r),
		Generation: r.Generation, Failed: st.Failure() != "",
		Replaced: st.Replaced, Empty: r.Labels[assignment.LabelEmptyRelease] != "",
	}
	out.Owns = assignment.RemainingApps(r)
	if st.Retry != "" {
		out.Message += "; retry: " + st.Retry
	}
	if out.State == "" {
		out.State = dashboard.StateWaiting
	}
	for i, w := range st.Waves {
		one := dashboard.Wave{Name: w.Name, Counts: countsView(w.SiteCounts), StartedAt: timeView(w.StartedAt), BakeUntil: timeView(w.BakeUntil), EndedAt: timeView(w.EndedAt), AtOnce: r.Spec.AtOnce}
		if i < len(r.Spec.Waves) {
			spec := &r.Spec.Waves[i]
			one.Approval = spec.Approval
			if spec.AtOnce > 0 {
				one.AtOnce = spec.AtOnce
			}
			if spec.Bake != nil {
				one.Bake = dashboard.Span(spec.Bake.Duration)
			}
			one.Name = cmp.Or(w.Name, waveName(spec))
		}
		if one.Name == "" && len(st.Waves) == 1 {
			one.Name = "all sites"
		}
		one.Name = cmp.Or(one.Name, fmt.Sprintf("wave %d", i+1))
		out.Waves = append(out.Waves, one)
	}
	return out
}

func countsView(c api.SiteCounts) dashboard.Counts {
	return dashboard.Counts{
		Sites: c.Sites, Waiting: c.Waiting, Changing: c.Changing, Healthy: c.Healthy, RolledBack: c.RolledBack, Failed: c.Failed,
		Unreachable: c.Unreachable, Staging: c.Staging, Staged: c.Staged, Postponed: c.Postponed,
	}
}

// waveName names an unnamed wave by the sites that it takes.
func waveName(w *api.Wave) string {
	share := ""
	switch {
	case w.Count > 0:
		share = prose.Count(w.Count, "site")
	case w.Percent > 0:
		share = fmt.Sprintf("%d%%", w.Percent)
	}
	which := w.Cohort
	if w.Selector != nil {
		which = metav1.FormatLabelSelector(w.Selector) // a wave has a cohort or a selector, never both
	}
	switch {
	case share != "" && which != "":
		return share + " of " + which
	case share != "":
		return share + " of all sites"
	}
	return which
}
