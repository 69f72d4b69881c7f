// Package commitstatus posts the outcome of each pulled commit to GitHub, GitLab, Gitea or Forgejo.
//
// The package only observes Sources, Releases and Rollouts, with one goroutine for each source, so a slow Git host
// delays no rollout and no other source. The Source's status records what is posted. A new leader goes on from there,
// and after a crash repeats at most the last post.
package commitstatus

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/controller"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Reporter runs on the leader.
type Reporter struct {
	Objects *objects.Client
	// Rollouts returns cached objects, and false until the cache is complete.
	Rollouts func() ([]*api.Rollout, bool)
	HubURL   string
	Log      *slog.Logger

	mu       sync.Mutex
	releases map[string]release // of the present rollouts; a Release object is large, and never changes
}

// Run keeps a worker running for each source that has commit statuses or a report of them, until ctx ends.
func (r *Reporter) Run(ctx context.Context, ready func()) error {
	type running struct {
		source atomic.Pointer[api.Source]
		stop   context.CancelFunc
	}
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	workers := map[types.UID]*running{}
	return controller.Follow[*api.Source, *api.SourceList](ctx, r.Objects.Config(), r.Log, ready, func(sources []*api.Source) {
		gone := maps.Clone(workers)
		for _, source := range sources {
			if source.Spec.CommitStatus == nil && source.Status.CommitStatus == nil {
				continue
			}
			delete(gone, source.UID)
			if w := workers[source.UID]; w != nil {
				w.source.Store(source)
				continue
			}
			ctx, stop := context.WithCancel(ctx)
			w := &running{stop: stop}
			w.source.Store(source)
			workers[source.UID] = w
			group.Go(func() { r.follow(ctx, w.source.Load) })
		}
		for uid, w := range gone {
			w.stop()
			delete(workers, uid)
		}
	})
}

// gather collects the facts about a source. A new report, which has no last release, begins with the newest one.
func (r *Reporter) gather(ctx context.Context, source *api.Source, rollouts []*api.Rollout, last int64) (facts, error) {
	f := facts{refused: source.Status.Refused, rollouts: map[string][]*api.Rollout{}}
	var numbers []int64
	for _, o := range slices.SortedFunc(slices.Values(rollouts), func(a, b *api.Rollout) int { return cmp.Compare(a.Name, b.Name) }) {
		if !assignment.MadeByHub(o) {
			continue
		}
		f.rollouts[o.Spec.Release] = append(f.rollouts[o.Spec.Release], o)
		// The rollout with the release's own name is created last, so the others are known by now.
		if number, ok := assignment.ReleaseNumber(o.Name); ok && number > last {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.releases, func(name string, _ release) bool { return f.rollouts[name] == nil })
	for _, number := range slices.Backward(numbers) {
		rel, err := r.release(ctx, assignment.ReleaseName(number))
		if err != nil {
			return f, err
		}
		if rel.source == source.Name {
			f.releases = slices.Insert(f.releases, 0, rel)
			if last == 0 {
				break
			}
		}
	}
	return f, nil
}

// release needs r.mu. The result is zero for a release that a user has deleted.
func (r *Reporter) release(ctx context.Context, name string) (release, error) {
	rel, known := r.releases[name]
	if known {
		return rel, nil
	}
	o, err := r.Objects.Release(ctx, name)
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return rel, err
	}
	if err == nil {
		rel = release{name: name, number: o.Spec.Number, source: cmp.Or(o.Labels[api.LabelTeam], objects.DefaultSource), commit: o.Spec.Commit}
		for _, part := range o.Spec.Commits {
			if part.Source == rel.source {
				rel.commit = part.Commit
			}
		}
	}
	if r.releases == nil {
		r.releases = map[string]release{}
	}
	r.releases[name] = rel
	return rel, nil
}
