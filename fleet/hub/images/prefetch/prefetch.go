// Package prefetch copies the images of new releases to the hub before any site asks for them. A site in a late wave
// may come days after the push, when the registry's password has expired or the image is gone.
//
// It stores nothing of its own: a new leader checks the image store again.
package prefetch

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// parallel leaves most of the image store's download slots to the sites.
	parallel = 4
	// checkEvery finds the images that a release gains when a site is edited.
	checkEvery = time.Minute
	// mentionAfter keeps an ordinary, short download out of the rollout's status.
	mentionAfter          = 10 * time.Second
	firstRetry, lastRetry = 5 * time.Second, 5 * time.Minute
)

// Source is implemented by pins.Service.
type Source interface {
	Images(ctx context.Context, release string) ([]pins.Image, error)
	Fetch(ctx context.Context, image pins.Image) error
}

// Config is what a Fetcher needs.
type Config struct {
	Source   Source
	Releases func() []string // whose images are wanted
	Changed  func()          // called when Lacking may answer differently
	Log      *slog.Logger
}

// Fetcher runs on the leader.
type Fetcher struct {
	cfg   Config
	wakes chan struct{}
	slots chan struct{}

	mu   sync.Mutex
	jobs map[string][]*job // by release
}

// job fetches one image, for all releases that name it.
type job struct {
	team    string
	cancel  context.CancelFunc
	problem string // guarded by Fetcher.mu
	done    bool   // the same
}

// New starts nothing.
func New(cfg Config) *Fetcher {
	return &Fetcher{cfg: cfg, wakes: make(chan struct{}, 1), slots: make(chan struct{}, parallel)}
}

// Wake asks for the releases to be read again.
func (f *Fetcher) Wake() {
	loop.Wake(f.wakes)
}

// Lacking returns how many of a team's images in a release the hub does not hold yet, and the reason for one of them.
// The platform is the team "". The reason is empty while no download has failed or taken long.
func (f *Fetcher) Lacking(release, team string) (images int, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, j := range f.jobs[release] {
		if j.done || j.team != team {
			continue
		}
		if images++; j.problem != "" && (reason == "" || reason == downloading) {
			reason = j.problem
		}
	}
	return images, reason
}

const downloading = "still downloading"

// Run fetches until ctx ends.
func (f *Fetcher) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	running := map[pins.Image]*job{}
	for {
		if err := f.reconcile(ctx, running, &wg); err != nil && ctx.Err() == nil {
			f.cfg.Log.Warn("the images of releases are not fetched ahead", "err", err)
		}
		if !loop.WaitUntil(ctx, f.wakes, time.After(checkEvery)) {
			return
		}
	}
}

// reconcile starts a job for each new image, and ends the jobs that no release needs.
func (f *Fetcher) reconcile(ctx context.Context, running map[pins.Image]*job, wg *sync.WaitGroup) error {
	unwanted, jobs := maps.Clone(running), map[string][]*job{}
	for _, release := range f.cfg.Releases() {
		images, err := f.cfg.Source.Images(ctx, release)
		if err != nil {
			return err
		}
		for _, image := range images {
			if running[image] == nil {
				ctx, cancel := context.WithCancel(ctx)
				j := &job{team: image.Team, cancel: cancel}
				running[image] = j
				wg.Go(func() { f.fetch(ctx, j, image) })
			}
			delete(unwanted, image)
			jobs[release] = append(jobs[release], running[image])
		}
	}
	for image, j := range unwanted {
		j.cancel()
		delete(running, image)
	}
	f.update(func() { f.jobs = jobs })
	return nil
}

func (f *Fetcher) update(change func()) {
	defer f.cfg.Changed()
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// fetch tries until the hub holds the image or ctx ends.
func (f *Fetcher) fetch(ctx context.Context, j *job, image pins.Image) {
	slow := time.AfterFunc(mentionAfter, func() { f.update(func() { j.problem = cmp.Or(j.problem, downloading) }) })
	defer slow.Stop()
	backoff := retry.Backoff{First: firstRetry, Max: lastRetry}
	for {
		select {
		case <-ctx.Done():
			return
		case f.slots <- struct{}{}:
		}
		err := f.cfg.Source.Fetch(ctx, image)
		<-f.slots
		if err == nil || ctx.Err() != nil {
			f.update(func() { j.done = true })
			return
		}
		problem := wire.OneLine(err.Error()) // the store's errors name the repository
		if try := remedy.Of(err); try != "" {
			problem += "; try: " + try
		}
		f.update(func() { j.problem = problem })
		if !backoff.Wait(ctx) {
			return
		}
	}
}
