// Package selfbackup backs up the hub on a schedule, to a directory or a bucket, and restores a hub from there.
//
//	state.json              which hub writes here, and when the sites' backups were last copied in full
//	checksums.json          the SHA-256 of each archive, and when the archive was last read back
//	hub/TIME.backup         a file of package backup, encrypted to keys of which the hub has only the public half
//	site-backups/SITE/...   one incremental copy of the sites' backups, which the sites have encrypted
//	site-backups-gone/SITE  since when the hub no longer has an object of that copy
//
// The schedule follows from what the destination holds, so neither a restart nor a new leader skips or repeats a
// backup. Objects appear whole or not at all, no archive is ever overwritten, and an old one is deleted only when Keep
// newer ones exist. The archive comes before the copy, which may take days the first time and resumes where it stopped.
package selfbackup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// lookEvery is how soon the hub notices a destination that is gone, or a clock that was set.
	lookEvery = 10 * time.Minute
	// minCopyTime is what the copy of the sites' backups gets before it gives way to the next archive.
	minCopyTime = 10 * time.Minute
	// clockSlack is how far the clocks of replicas may differ.
	clockSlack = time.Minute
	workDir    = ".hub-backup"
)

// Config is what a Service needs.
type Config struct {
	Settings
	DataDir, Program string
	// Identity returns an ID that replicas share and that survives a restore.
	Identity func(context.Context) (string, error)
	// Database and ImagesInBucket say what the hub keeps outside its data directory, where no backup reaches.
	Database, ImagesInBucket bool
	// SiteBackups holds the sites' backups below SiteBackupsDir. It is nil if the hub takes none.
	SiteBackups          objects.Store
	SiteBackupsDir       string
	SiteBackupsElsewhere bool // than in the data directory

	Now       func() time.Time                // nil is time.Now
	FreeBytes func(dir string) (int64, error) // nil asks the kernel
	Log       *slog.Logger
}

// Service makes the scheduled backups. A nil Service stands for a hub without a schedule.
type Service struct {
	cfg        Config
	dest       store
	recipients []age.Recipient

	mu     sync.Mutex
	status hubapi.HubBackup
	since  time.Time // from when a first backup is awaited
}

// New opens nothing. The settings must be valid.
func New(cfg Config) (*Service, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.FreeBytes == nil {
		cfg.FreeBytes = freeBytes
	}
	dest, openErr := cfg.open(destinationBucket)
	recipients, recipientsErr := cfg.recipients()
	s := &Service{cfg: cfg, dest: dest, recipients: recipients}
	s.reset()
	return s, errors.Join(openErr, recipientsErr)
}

// Run makes backups until ctx ends. Only the leader runs it. It returns no error, which would end the leadership.
func (s *Service) Run(ctx context.Context, ready func()) error {
	s.reset()
	ready()
	retries := retry.Backoff{First: min(s.cfg.Interval, 30*time.Second), Max: min(s.cfg.Interval, 30*time.Minute)}
	for {
		next, err := s.Step(ctx)
		wait := min(next.Sub(s.cfg.Now()), lookEvery)
		if err != nil {
			wait = retries.Next()
		} else {
			retries.Reset()
		}
		if !retry.Sleep(ctx, wait) || ctx.Err() != nil {
			return nil
		}
	}
}

// Step does what is due, and returns when the next backup is.
func (s *Service) Step(ctx context.Context) (next time.Time, err error) {
	next, err = s.step(ctx)
	if ctx.Err() != nil {
		return next, ctx.Err()
	}
	problem, try := "", ""
	if err != nil {
		problem, try = wire.OneLine(err.Error()), remedyFor(err)
	}
	s.update(func(st *hubapi.HubBackup) {
		if err != nil && st.Problem != problem {
			s.cfg.Log.Error("the hub's backup has failed", "err", err, "try", try)
		}
		st.Problem, st.Remedy = problem, try
	})
	return next, err
}

func remedyFor(err error) string {
	switch {
	case remedy.Of(err) != "":
		return remedy.Of(err)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return "free space on that disk, or lower --hub-backup-keep; the earlier backups are untouched"
	case errors.Is(err, syscall.EROFS), errors.Is(err, os.ErrPermission):
		return "let the hub's user write to the directory; under systemd, also add it to ReadWritePaths of atoll-hub"
	}
	return "check the destination of --hub-backup; the hub keeps trying"
}

func (s *Service) step(ctx context.Context) (next time.Time, err error) {
	work := filepath.Join(s.cfg.DataDir, workDir)
	dest, err := s.prepare(work)
	defer func() { _ = os.RemoveAll(work) }() // prepare tries again
	if err != nil {
		return next, err
	}
	st, kept, err := s.look(ctx, dest)
	if err != nil {
		return next, err
	}
	kept, pruneErr := s.prune(ctx, dest, kept) // first, because a lowered Keep may be what frees the disk
	var written checksum
	if s.observe(st, kept); len(kept) == 0 || !s.cfg.Now().Before(kept[len(kept)-1].time.Add(s.cfg.Interval)) {
		hash := sha256.New()
		made, err := s.archive(ctx, dest, work, hash)
		if err != nil {
			return next, err
		}
		written = checksum{Key: made.key(), SHA256: hex.EncodeToString(hash.Sum(nil))}
		kept, pruneErr = s.prune(ctx, dest, append(kept, made))
		s.observe(st, kept)
	}
	upkeepErr := errors.Join(s.readBack(ctx, dest, kept, written), pruneErr) // neither holds up the copy
	newest := kept[len(kept)-1].time
	next = newest.Add(s.cfg.Interval)
	if !s.copiesSites() || st.SiteBackups.Equal(newest) {
		return next, upkeepErr
	}
	m := mirror{from: s.cfg.SiteBackups, fromDir: s.cfg.SiteBackupsDir, to: dest, now: newest, oldest: kept[0].time}
	if err := m.run(ctx, max(next.Sub(s.cfg.Now()), minCopyTime)); err != nil {
		return next, fmt.Errorf("copy the sites' backups: %w", err)
	}
	st.SiteBackups = newest
	if err := dest.save(ctx, stateKey, st); err != nil {
		return next, fmt.Errorf("record the copy of the sites' backups: %w", err)
	}
	s.observe(st, kept)
	s.cfg.Log.Info("the sites' backups are copied", "objects", m.copied.Load())
	return next, upkeepErr
}

func (s *Service) copiesSites() bool {
	return s.cfg.SiteBackups != nil && !s.cfg.skips(hubapi.OmitsSiteBackups)
}

// look claims the destination, and lists the archives. Those from the future were made while a clock was wrong. They
// are left alone, and would otherwise postpone all backups and push out the new ones.
func (s *Service) look(ctx context.Context, dest store) (st state, kept []archive, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	id, err := s.cfg.Identity(ctx)
	if err != nil {
		return st, nil, fmt.Errorf("read the hub's ID: %w", err)
	}
	if err := dest.load(ctx, stateKey, &st); err != nil {
		return st, nil, fmt.Errorf("read the destination: %w", err)
	}
	if st.Hub == "" {
		st = state{Hub: id, Since: s.cfg.Now().UTC()}
		if err := dest.save(ctx, stateKey, st); err != nil {
			return st, nil, fmt.Errorf("write to the destination: %w", err)
		}
	}
	// After a disaster, an empty hub is easily started with the old flags. Its backups would push out the ones that count.
	if st.Hub != id {
		return st, nil, remedy.Wrap(errors.New("the destination holds the backups of another hub"),
			"restore that hub with `atoll hub restore`, or choose another --hub-backup; to let this hub expire those backups, delete %s there", stateKey)
	}
	if err := empty(dest.spool); err != nil { // only now, or this hub would break the uploads of the other
		return st, nil, err
	}
	if kept, err = dest.archives(ctx); err != nil {
		return st, nil, fmt.Errorf("list the backups: %w", err)
	}
	horizon := s.cfg.Now().Add(clockSlack)
	return st, slices.DeleteFunc(kept, func(a archive) bool { return a.time.After(horizon) }), nil
}

func (s *Service) archive(ctx context.Context, dest store, work string, hash io.Writer) (archive, error) {
	began := s.cfg.Now()
	made := archive{time: began.UTC().Truncate(time.Second)}
	err := dest.write(ctx, made.key(), func(w io.Writer) error {
		return backup.Save(ctx, s.cfg.DataDir, io.MultiWriter(w, hash), backup.Options{
			Program: s.cfg.Program, Recipients: s.recipients, Now: made.time, WorkDir: work, Database: s.cfg.Database,
			SkipImages: s.omitsImages(), SiteBackupsElsewhere: s.cfg.SiteBackupsElsewhere,
		})
	})
	if err != nil {
		return made, fmt.Errorf("write the backup: %w", err)
	}
	stored, err := dest.Stat(ctx, made.key())
	if err != nil {
		return made, fmt.Errorf("find the backup that was just written: %w", err)
	}
	made.sizeBytes = stored.Size
	s.cfg.Log.Info("hub backup saved", "name", made.name(), "bytes", made.sizeBytes, "omits", s.Status().Omits,
		"took", s.cfg.Now().Sub(began).Round(time.Millisecond))
	return made, nil
}

func (s *Service) omitsImages() bool { return s.cfg.ImagesInBucket || s.cfg.skips(hubapi.OmitsImages) }

// prune returns the archives that are left. Those that the destination has locked stay until a later call.
func (s *Service) prune(ctx context.Context, dest store, kept []archive) ([]archive, error) {
	var locked []archive
	for ; len(kept) > s.cfg.Keep; kept = kept[1:] {
		if err := dest.Remove(ctx, kept[0].key()); errors.Is(err, objects.ErrLocked) {
			locked = append(locked, kept[0])
		} else if err != nil {
			return append(locked, kept...), fmt.Errorf("delete an expired backup: %w", err)
		}
	}
	return append(locked, kept...), nil
}
