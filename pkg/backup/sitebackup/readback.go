package sitebackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	readBackKey = "read-back"
	// readBackPoll paces a check that reads only memory.
	readBackPoll = 10 * time.Second
	// recheckAfter is how long damage is reported before the repair is verified. People must learn of a destination
	// that changes data, even though the repair takes only seconds.
	recheckAfter = time.Hour
	// progressEvery bounds what a new leader downloads again.
	progressEvery = time.Minute
)

// readBackRecord is the state of the scheduled verification.
type readBackRecord struct {
	// Ended is when the last verification ended, or when the first one began to be awaited.
	Ended    time.Time `json:"ended"`
	Verified string    `json:"verified,omitempty"` // the backup that passed then
	// Damage is what the last verification has found, and Failures counts such verifications in a row.
	Damage   string `json:"damage,omitempty"`
	Failures int    `json:"failures,omitempty"`

	Current readBack `json:"current,omitzero"`
}

// readBack is a verification in progress. On a thin uplink it takes days, so it resumes.
type readBack struct {
	Began   time.Time    `json:"began"`
	Backup  string       `json:"backup,omitempty"`
	Packs   int          `json:"packs,omitempty"` // checked so far, in the manifest's order
	Damaged bool         `json:"damaged,omitempty"`
	Problem *api.Problem `json:"problem,omitempty"` // of the last attempt
}

// due shortens the interval by up to a quarter, so that sites that were set up together drift apart.
func (r *readBackRecord) due(every time.Duration, site string, now time.Time) bool {
	if r.Failures > 0 {
		every = retry.Exact(recheckAfter, every, r.Failures-1)
	}
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(site)) // never fails
	every -= every / 4096 * time.Duration(hash.Sum32()%1024)
	return !r.Current.Began.IsZero() || r.Ended.After(now.Add(time.Minute)) || now.Sub(r.Ended) >= every
}

// problem reports damage, or a verification that does not end. every is 0 while verification is off.
func (r *readBackRecord) problem(every time.Duration, now time.Time) error {
	switch began := r.Current.Began; {
	case every == 0:
	case r.Damage != "":
		return remedy.Wrap(errors.New(r.Damage),
			"the site repairs this in a new backup, and verifies that later; do not restore older ones, and check the destination's storage")
	case !began.IsZero() && now.Sub(began) > max(every, 24*time.Hour):
		late := "the verification of backups that began on " + formatTime(began) + " has not ended"
		if r.Current.Problem != nil {
			return fmt.Errorf("%s: %w", late, oneLine(command.ErrorOf(r.Current.Problem)))
		}
		return remedy.Wrap(errors.New(late), "allow backups more bandwidth, or raise spec.backups.verifyEvery")
	}
	return nil
}

// runReadBack verifies the newest backup on a schedule while this server leads. It runs beside the backups, which must
// not wait for it, and shares their budget.
func (s *Service) runReadBack(ctx context.Context) {
	defer s.reading.Store(nil)
	var record *readBackRecord // nil until it is needed
	var attempts backoff
	for retry.Sleep(ctx, readBackPoll) {
		spec := s.cfg.Settings()
		if spec == nil || spec.VerifyInterval() == 0 {
			s.reading.Store(nil)
			continue
		}
		if record == nil {
			loaded, err := load[readBackRecord](ctx, s.cfg.KV, readBackKey, false)
			if err == nil && loaded.Ended.IsZero() {
				loaded.Ended = time.Now()
				err = store(ctx, s.cfg.KV, readBackKey, loaded)
			}
			if err != nil {
				continue // `atoll status` reports a record that cannot be read, and a lost quorum
			}
			record = &loaded
		}
		paused := s.pauseOf(spec, false)
		if !record.due(spec.VerifyInterval(), s.cfg.Site, time.Now()) || !attempts.due() || isClosed(paused) {
			continue
		}
		err := s.attemptReadBack(ctx, spec, paused, record)
		if ctx.Err() != nil {
			return
		}
		record.Current.Problem = command.ProblemOf(err)
		attempts.note(errors.Join(err, store(ctx, s.cfg.KV, readBackKey, record)))
	}
}

func (s *Service) attemptReadBack(ctx context.Context, spec *settings.Backups, paused <-chan struct{}, record *readBackRecord) error {
	wanted, stop := s.whileWanted(ctx, spec, paused)
	defer stop()
	record.Current.Began = cmp.Or(record.Current.Began, time.Now())
	err := s.readBack(wanted, record)
	switch {
	case errors.Is(err, backup.ErrNoBackup): // there is none yet, or the destination has changed
		record.Current = readBack{}
		return err
	case err != nil:
		return cmp.Or(context.Cause(wanted), err)
	case record.Current.Damaged:
		s.cfg.Log.Error("a backup is damaged", "name", record.Current.Backup, "err", record.Damage)
		*record = readBackRecord{Ended: time.Now(), Damage: record.Damage, Failures: record.Failures + 1}
		s.extraRound.Store(true)
	default:
		s.cfg.Log.Info("backup verified", "name", record.Current.Backup)
		*record = readBackRecord{Ended: time.Now(), Verified: record.Current.Backup}
	}
	s.reading.Store(nil)
	return nil
}

// readBack continues record.Current to its end, also after damage, so that one backup repairs all of it. Damage is no
// error. Errors: ErrNoBackup.
func (s *Service) readBack(ctx context.Context, record *readBackRecord) error {
	current := &record.Current
	repo, err := s.ownRepository(ctx)
	if err != nil {
		return err
	}
	if current.Backup == "" {
		names, err := repo.Names(ctx)
		if err != nil || len(names) == 0 {
			return cmp.Or(err, backup.ErrNoBackup)
		}
		current.Backup = names[len(names)-1]
	}
	s.reading.Store(new(current.Backup))
	damaged := func(part string, err error) {
		if !current.Damaged {
			cause := strings.TrimPrefix(err.Error(), backup.ErrDamaged.Error()+": ")
			current.Damaged, record.Damage = true, fmt.Sprintf("backup %s%s%s: %s", current.Backup, backup.ReadBackDamage, part, cause)
		}
	}
	b, err := repo.Read(ctx, current.Backup)
	if errors.Is(err, backup.ErrDamaged) {
		damaged("its manifest", err)
		return nil
	} else if err != nil {
		return err
	}
	seen, storedAt := 0, time.Now()
	for _, c := range b.Contents() {
		for _, pack := range c.Packs {
			if seen++; seen <= current.Packs {
				continue
			}
			one := c
			one.Packs = []string{pack}
			if err := repo.Verify(ctx, one); errors.Is(err, backup.ErrDamaged) {
				if _, gone := repo.Read(ctx, current.Backup); gone != nil { // pruned just before it was pinned
					return gone
				}
				damaged(c.Part().Name, err)
			} else if err != nil {
				return err
			}
			if current.Packs = seen; time.Since(storedAt) >= progressEvery {
				_, storedAt = store(ctx, s.cfg.KV, readBackKey, record), time.Now() // stored again at the end
			}
		}
	}
	return nil
}
