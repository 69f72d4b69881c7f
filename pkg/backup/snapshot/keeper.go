package snapshot

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/atollhq/atoll/internal/remedy"
)

// Scheduled is the series of the snapshots that a Keeper makes.
const Scheduled = "scheduled"

// KeeperConfig is what a Keeper needs.
type KeeperConfig struct {
	Maker    Maker
	Schedule Schedule
	Keep     int                                       // of each series
	Leading  func() bool                               // whether this server makes and spreads them; others only tidy up
	Places   func() []Place                            // where copies go: the other servers, a folder, a bucket. Nil: nowhere
	Sole     func() bool                               // copies leave the servers, and would be all that is left of the site. Nil: no
	Share    func(ctx context.Context) error           // makes the site's key the same on all servers (ShareKey); before that nothing is saved. Nil: it is
	Record   func(ctx context.Context) (Record, error) // what the servers tell each other (ReadRecord). Nil: nothing
	Now      func() time.Time
}

const (
	roundEvery = time.Minute
	lookEvery  = 5 * time.Second // for snapshots that somebody saved by hand: the other servers are to have them at once
	retryPause = 5 * time.Minute // after a snapshot that failed
)

// Keeper makes snapshots by a schedule, and keeps the newest of them here and in other places.
type Keeper struct {
	cfg KeeperConfig
	log *slog.Logger

	running sync.WaitGroup // errands

	mu      sync.Mutex
	saveErr error
	errands map[string]*errand // by the name of the place
	keyless bool               // nobody outside of the site has a key that opens the copies there
	newest  time.Time
	started time.Time
}

// NewKeeper makes the component, and removes the partial files that a crash has left in its directory.
func NewKeeper(cfg KeeperConfig, log *slog.Logger) *Keeper {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	log = log.With("component", "snapshots")
	// By the time Run begins, a save or another server's copy may be writing a partial file.
	if err := cfg.Maker.Folder.Clean(); err != nil {
		log.Warn("leftovers of snapshots", "err", err)
	}
	return &Keeper{cfg: cfg, log: log, errands: map[string]*errand{}}
}

// Name implements run.Component.
func (*Keeper) Name() string { return "snapshots" }

// Run implements run.Component.
func (k *Keeper) Run(ctx context.Context, ready func()) error {
	ready()
	defer k.awaitErrands()
	// Without quorum no round gets as far as the directory, and Problems must still name the newest snapshot.
	infos, err := k.cfg.Maker.Folder.List(ctx)
	if err != nil {
		k.log.Warn("snapshots", "err", err)
	}
	k.mu.Lock()
	k.started, k.newest = k.cfg.Now(), last(infos, k.cfg.Now())
	k.mu.Unlock()
	var p past
	ticker := time.NewTicker(lookEvery)
	defer ticker.Stop()
	var began, seen time.Time
	for {
		if changed := k.changed(); time.Since(began) >= roundEvery || !changed.Equal(seen) {
			began = time.Now()
			if err := k.round(ctx, &p); err != nil && ctx.Err() == nil {
				k.log.Warn("snapshots", "err", err)
			}
			seen = changed
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// changed is when something came into the folder, or went.
func (k *Keeper) changed() time.Time {
	info, err := os.Stat(k.cfg.Maker.Folder.Dir)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// past is what one round tells the next.
type past struct {
	shared bool
	failed time.Time // when the last attempt to save did; monotonic; zero: it did not
}

func (k *Keeper) round(ctx context.Context, p *past) error {
	if !k.cfg.Leading() { // the server that leads knows better
		k.mu.Lock()
		k.saveErr = nil
		for _, e := range k.errands {
			e.err = nil
		}
		k.mu.Unlock()
	}
	record, err := k.agree(ctx, p)
	if err != nil {
		return nil //nolint:nilerr // no majority: others say so, and loudly
	}
	for _, name := range record.Deleted {
		if err := k.cfg.Maker.Folder.Delete(ctx, name); err != nil {
			return err
		}
	}
	k.mu.Lock()
	k.keyless = k.cfg.Sole != nil && k.cfg.Sole() && len(k.cfg.Maker.Recipients) == 0 && !record.KeyRead
	k.mu.Unlock()
	infos, err := k.cfg.Maker.Folder.List(ctx)
	if err != nil {
		return err
	}
	leads := k.cfg.Leading()
	due := k.cfg.Schedule.Due(last(infos, k.cfg.Now()), k.started, k.cfg.Now())
	if leads && due && (p.failed.IsZero() || time.Since(p.failed) >= retryPause) {
		p.failed = time.Time{}
		began := time.Now()
		h, err := k.cfg.Maker.Save(ctx, Scheduled)
		k.note(err)
		if err != nil {
			p.failed = time.Now()
			return err
		}
		k.log.Info("snapshot saved", "name", h.Name, "bytes", h.Bytes, "revision", h.Revision, "took", time.Since(began).Round(time.Millisecond))
		if infos, err = k.cfg.Maker.Folder.List(ctx); err != nil {
			return err
		}
	}
	k.mu.Lock()
	k.newest = last(infos, k.cfg.Now())
	k.mu.Unlock()
	tidy := prune(ctx, k.cfg.Maker.Folder, infos, k.cfg.Keep, k.cfg.Now())
	if leads && k.cfg.Places != nil {
		k.spreadAll(ctx, k.cfg.Places(), record.Deleted)
	}
	return tidy
}

// agree finds out what holds for all servers of the site.
func (k *Keeper) agree(ctx context.Context, p *past) (r Record, err error) {
	ctx, cancel := context.WithTimeout(ctx, roundEvery/2)
	defer cancel()
	if k.cfg.Share != nil && !p.shared {
		if err := k.cfg.Share(ctx); err != nil {
			return r, err
		}
		p.shared = true
	}
	if k.cfg.Record == nil {
		return r, nil
	}
	return k.cfg.Record(ctx)
}

// Prune removes what Surplus lists, and returns it.
func Prune(ctx context.Context, s Store, keep int) ([]Info, error) {
	infos, err := s.List(ctx)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	return Surplus(infos, keep, now), prune(ctx, s, infos, keep, now)
}

func prune(ctx context.Context, s Store, infos []Info, keep int, now time.Time) error {
	var errs []error
	for _, i := range Surplus(infos, keep, now) {
		errs = append(errs, s.Delete(ctx, i.Name))
	}
	return errors.Join(errs...)
}

func (k *Keeper) note(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.saveErr = err
}

// Problems returns what a person should know.
func (k *Keeper) Problems() []error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []error
	if k.saveErr != nil {
		out = append(out, remedy.Wrap(fmt.Errorf("the last snapshot failed: %w", k.saveErr), "free space on the disk if it is full; `atoll snapshot save` tries again at once"))
	}
	out = append(out, k.placeProblems()...)
	began := !k.started.IsZero() // Run waits for the datastore, and the status is read before that
	if began && k.cfg.Schedule.Missed(k.newest, k.started, k.cfg.Now()) && k.saveErr == nil {
		out = append(out, remedy.Wrap(overdue(k.newest), "check that the site has quorum: `atoll status`"))
	}
	if k.keyless {
		out = append(out, remedy.Wrap(errors.New("copies of snapshots are kept off site, but the key that decrypts them is only at the site: if the site is lost, they are useless"),
			"keep what `sudo atoll snapshot key` prints away from the site, or name a key of your own with --snapshot-recipient"))
	}
	return out
}

func overdue(newest time.Time) error {
	if newest.IsZero() {
		return errors.New("this server has no scheduled snapshot")
	}
	return fmt.Errorf("the newest snapshot is of %s", newest.UTC().Format(time.DateTime))
}

// last returns when the newest scheduled one was made. One of the future says nothing: a clock was wrong, then or now.
func last(infos []Info, now time.Time) (at time.Time) {
	for _, i := range infos {
		if i.Series == Scheduled && i.Created.After(at) && !i.ahead(now) {
			at = i.Created
		}
	}
	return at
}

// Schedule says when snapshots are made. The zero value is never.
type Schedule struct{ cron cron.Schedule }

// ParseSchedule reads the five fields of cron ("0 3 * * *"), "@daily", "@every 6h", in the time zone of the machine. Empty is never.
func ParseSchedule(text string) (Schedule, error) {
	if text == "" {
		return Schedule{}, nil
	}
	c, err := cron.ParseStandard(text)
	if err != nil {
		return Schedule{}, remedy.Wrap(fmt.Errorf("schedule of snapshots %q: %w", text, err), "give five fields as in cron, with 0 for Sunday, such as \"0 3 * * *\" for three in the morning, or \"@every 6h\"")
	}
	return Schedule{c}, nil
}

// Due tells whether a snapshot is to be made now, when the last one was made then. A site that has none waits only until it has settled.
func (s Schedule) Due(last, started, now time.Time) bool {
	const settling = 10 * time.Minute // a new site is empty, and busy
	if s.cron == nil {
		return false
	}
	if last.IsZero() {
		return now.Sub(started) >= settling || now.Before(started)
	}
	next := s.cron.Next(last)
	return !next.IsZero() && !next.After(now)
}

// Missed tells whether two in a row were not made.
func (s Schedule) Missed(last, started, now time.Time) bool {
	if s.cron == nil {
		return false
	}
	if last.IsZero() || last.Before(started) {
		last = started // a site that was switched off missed none
	}
	next := s.cron.Next(last)
	if next.IsZero() {
		return false
	}
	next = s.cron.Next(next)
	return !next.IsZero() && next.Before(now)
}
