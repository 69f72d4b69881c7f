package sitebackup

import (
	"context"
	"errors"
	"hash/fnv"
	"slices"
	"sync"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

// schedule is a cron schedule, shifted so that the sites of a fleet do not all reach the hub in the same minute.
type schedule struct {
	cron  cron.Schedule
	shift time.Duration
}

const maxShift = 15 * time.Minute

func newSchedule(spec *settings.Backups, site string) (schedule, error) {
	parsed, err := spec.ParseSchedule()
	if err != nil {
		return schedule{}, err
	}
	s := schedule{cron: parsed}
	if _, relative := parsed.(cron.ConstantDelaySchedule); !relative {
		hash := fnv.New32a()
		_, _ = hash.Write([]byte(site)) // never fails
		s.shift = time.Duration(hash.Sum32()) * time.Millisecond % min(maxShift, s.interval(time.Unix(0, 0))/4)
	}
	return s, nil
}

func (s schedule) next(after time.Time) time.Time {
	return s.cron.Next(after.Local().Add(-s.shift)).Add(s.shift)
}

// interval is the longest gap among the next backups, so that a schedule for opening hours is not overdue at night.
func (s schedule) interval(now time.Time) (longest time.Duration) {
	at := s.next(now)
	for range 200 {
		following := s.next(at)
		longest, at = max(longest, following.Sub(at)), following
	}
	return max(longest, time.Minute)
}

// due reports whether a round begins. A start in the future means that a clock was wrong, then or now.
func (s schedule) due(began, now time.Time) bool {
	return began.IsZero() || began.After(now.Add(time.Minute)) || !s.next(began).After(now)
}

// overdue reports whether the backup after last had time until the following one, and is still missing.
func (s schedule) overdue(last, now time.Time) bool {
	return now.After(s.next(s.next(last)).Add(5 * time.Minute))
}

type roundResult struct {
	backup repository.Backup
	err    error
}

// runSchedule starts rounds and repeats unfinished ones while this server leads.
func (s *Service) runSchedule(ctx context.Context) {
	var record *scheduleRecord // nil until it is needed
	var attempts backoff
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		var requested chan roundResult
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case requested = <-s.requests:
		}
		result := roundResult{err: errOff()}
		if spec := s.cfg.Settings(); spec != nil && record == nil {
			loaded, err := s.loadSchedule(ctx)
			if result.err = err; err == nil {
				record = &loaded
			}
		}
		if spec := s.cfg.Settings(); spec != nil && record != nil {
			result = s.step(ctx, spec, record, &attempts, requested != nil)
		}
		if requested != nil {
			requested <- result
		}
	}
}

// whileWanted ends when backups are turned off or sent elsewhere, which must stop an upload that would take days.
// It also ends when paused is closed.
func (s *Service) whileWanted(ctx context.Context, spec *settings.Backups, paused <-chan struct{}) (wanted context.Context, stop func()) {
	wanted, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		select {
		case <-paused:
			cancel(errPaused)
		case <-wanted.Done():
		}
	})
	watching.Go(func() {
		for retry.Sleep(wanted, pollEvery) {
			if now := s.cfg.Settings(); now == nil || now.Destination != spec.Destination {
				cancel(errors.New("the backup was stopped by a change of spec.backups"))
			}
		}
	})
	return wanted, func() { cancel(nil); watching.Wait() }
}

// firstVolumesAfter lets apps that start together create their claims and set up their databases.
const firstVolumesAfter = time.Minute

// firstVolumesDue starts a round for a new site's volumes, since its first backup precedes its apps. Later volumes wait
// for the schedule: rounds for short-lived claims would push useful backups out.
func (s *Service) firstVolumesDue(ctx context.Context, record *scheduleRecord, now time.Time) bool {
	if !record.Done || len(record.Last) > 0 {
		return false
	}
	volumes, err := s.cfg.Volumes.List(ctx)
	return err == nil && slices.ContainsFunc(volumes, func(v api.Volume) bool {
		return v.Claim != "" && !v.Snapshot && v.State != api.Filling && now.Sub(v.Created) >= firstVolumesAfter
	})
}

// step makes an attempt if one is due.
func (s *Service) step(ctx context.Context, spec *settings.Backups, record *scheduleRecord, attempts *backoff, requested bool) roundResult {
	plan, err := newSchedule(spec, s.cfg.Site)
	if err != nil {
		return roundResult{err: err}
	}
	now := time.Now()
	if at, err := s.location(spec); (err == nil && at != record.Location) || record.Since.IsZero() {
		*record = scheduleRecord{Location: at, Since: now, Rekeys: record.Rekeys}
	}
	switch {
	case s.extraRound.Swap(false) || requested || plan.due(record.Began, now) || s.firstVolumesDue(ctx, record, now):
		record.Began, record.Saved, record.Done, *attempts = now, nil, false, backoff{}
	case record.Done || !attempts.due():
		return roundResult{}
	}
	paused := s.pauseOf(spec, requested)
	if isClosed(paused) {
		s.notePause(ctx, record)
		return roundResult{err: errPaused}
	}
	record.Waiting = nil
	kept, err := s.admitBackup(ctx)
	if err != nil {
		return roundResult{err: err}
	}
	a := attempt{service: s, spec: spec, record: record, requested: requested, nextRound: plan.next(record.Began), pinned: kept}
	wanted, stop := s.whileWanted(ctx, spec, paused)
	defer stop()
	made, err := a.run(wanted)
	if ctx.Err() != nil {
		return roundResult{err: errNoLeader()}
	} else if wanted.Err() != nil {
		record.Waiting = nil
		return roundResult{err: context.Cause(wanted)}
	}
	attempts.note(err)
	if problem := command.ProblemOf(err); problem != nil && (record.Problem == nil || *record.Problem != *problem) {
		s.cfg.Log.Warn("backup failed", "err", err)
	}
	record.Problem, record.Waiting = command.ProblemOf(err), nil
	if err := store(ctx, s.cfg.KV, scheduleKey, record); err != nil { // the next attempt stores it again
		s.cfg.Log.Warn("the state of backups is not recorded", "err", err)
	}
	return roundResult{made, err}
}
