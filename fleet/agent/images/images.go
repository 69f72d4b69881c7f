// Package images lists the images, binaries and pull credentials of a site's releases for the stager.
package images

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/versioned"
)

// Config is the part of agent.Config that staging needs.
type Config struct {
	Stager   staging.Stager
	Identity releases.Identity
	Pace     pace.Intervals
	Log      *slog.Logger
}

// Worker applies the releases whose images are staged; see worker.Worker.
type Worker interface {
	Begun() <-chan struct{}
	Cluster() *cluster.Cluster
	ReleasesChanged() chan struct{}
}

// Sets tells the stager which images the site needs: those of the releases that wait, run, and were good before.
// A set is named by the App.Key of its release, because variables may choose the images.
type Sets struct {
	cfg    Config
	depot  *depot.Depot
	worker Worker
	listed map[string]*releaseImages // by App.Key; used by run alone

	mu      sync.Mutex
	problem error // why the sets could not be worked out

	wanting sync.Mutex     // held while the stager is told
	wanted  *[]staging.Set // nil until the sets have been worked out
	paused  bool
}

// New returns the sets of the releases in d.
func New(cfg Config, d *depot.Depot, w Worker) *Sets { return &Sets{cfg: cfg, depot: d, worker: w} }

// Progress says how far a release is staged. A site without a stager has nothing to wait for.
func (s *Sets) Progress(a wire.App) staging.Progress {
	stager := s.cfg.Stager
	if stager == nil {
		return staging.Progress{Complete: true}
	}
	p := stager.Progress(a.Name, a.Key())
	s.mu.Lock()
	defer s.mu.Unlock()
	if !p.Complete && p.Problem == nil {
		p.Problem = s.problem
	}
	return p
}

// Run keeps the stager's sets up to date until ctx ends.
// Run calls changed when the result of Progress may differ, and stages the sets of guests too.
func (s *Sets) Run(ctx context.Context, source imagesource.Source, changed func(),
	guests func(context.Context) ([]staging.Set, error),
) {
	if s.cfg.Stager == nil {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.cfg.Stager.Run(ctx, source, changed) })
	loop.Wait(ctx, s.worker.Begun())
	for ctx.Err() == nil {
		began := time.Now()
		sets, err := s.Wanted(ctx)
		if err == nil {
			var more []staging.Set
			more, err = guests(ctx)
			sets = append(sets, more...)
		}
		pause := s.cfg.Pace.Verify
		switch {
		case err != nil:
			pause = s.cfg.Pace.Retry
		case s.depot.Assigned() != s.depot.Current(): // somebody may correct a pull secret in the cluster
			pause = s.cfg.Pace.Probe
		}
		if err == nil {
			s.want(sets)
		}
		s.mu.Lock()
		s.problem = err
		s.mu.Unlock()
		changed()
		timer := time.NewTimer(pause)
		// Each app's change of state asks for a round, and each round reads the records of all apps.
		retry.Sleep(ctx, min(10*time.Since(began), s.cfg.Pace.Report))
		loop.WaitUntil(ctx, s.worker.ReleasesChanged(), timer.C)
		timer.Stop()
	}
}

// wantedRelease is one release whose images the site needs.
type wantedRelease struct {
	app     wire.App
	role    staging.Role
	install bool // the site has no other release of the app
}

// Wanted works out all sets, or none: the stager releases the images that no set names.
// Set.Paused marks the sets that can wait for the main link.
func (s *Sets) Wanted(ctx context.Context) ([]staging.Set, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.ApplyTimeout)
	defer cancel()
	releases, err := s.releases(ctx)
	if err != nil {
		return nil, err
	}
	listed := map[string]*releaseImages{}
	credentials := newPullCredentials(s.worker.Cluster())
	for _, r := range releases {
		key := r.app.Key()
		images := s.listed[key]
		if images == nil || images.incomplete {
			if images, err = s.imagesOf(ctx, r); err != nil {
				return nil, err
			}
		}
		listed[key] = images
		if r.role != staging.LastGood {
			credentials.add(images)
		}
	}
	s.listed = listed
	record, _, err := activator.ReadRecord(ctx, s.depot.KV)
	if err != nil {
		return nil, err
	}
	var sets []staging.Set
	for _, r := range releases {
		key := r.app.Key()
		images, err := listed[key].forStager(ctx, credentials, r.install)
		if err != nil {
			return nil, err
		}
		// The site cannot trade without its current release, nor a new or restored site without its first one.
		first := r.install && record.First[r.app.Name] != ""
		urgent := r.role == staging.Current || (r.role == staging.Staging && (first || r.app.Activation == wire.ActivateNow))
		sets = append(sets, staging.Set{
			App: r.app.Name, Bundle: key, Role: r.role, Images: images, Binaries: listed[key].binariesToStage(), Paused: !urgent,
		})
	}
	return sets, nil
}

// releases lists each release once, the waiting ones last, so that their pull secrets replace those that run.
func (s *Sets) releases(ctx context.Context) ([]wantedRelease, error) {
	active, assigned := depot.ByName(s.depot.Current()), depot.ByName(s.depot.Assigned())
	var all []wantedRelease
	seen := map[string]bool{}
	add := func(app wire.App, role staging.Role) {
		if key := app.Key(); !seen[key] {
			_, runs := active[app.Name]
			seen[key], all = true, append(all, wantedRelease{app: app, role: role, install: !runs})
		}
	}
	good, err := records.BeforeProbation(ctx, s.depot.KV)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(active)) {
		t, err := records.ReadTrial(ctx, s.depot.KV, name)
		if errors.Is(err, versioned.ErrNewer) {
			t = &records.Trial{}
		} else if err != nil {
			return nil, err
		}
		runs, _ := t.Effective(active[name], active[name].Key())
		add(runs, staging.Current)
		good = append(good, t.Kept()...)
	}
	for _, name := range slices.Sorted(maps.Keys(assigned)) {
		if running, runs := active[name]; !runs || running.Key() != assigned[name].Key() {
			add(assigned[name], staging.Staging)
		}
	}
	for _, app := range good {
		add(app, staging.LastGood)
	}
	return all, nil
}
