package sitebackup

// After a recovery from quorum loss, the destination may hold a backup that is newer than the survivor's copy. The site
// makes and expires no backup until it has compared the two and, if the backup is newer, a person has chosen.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

const recoveryKey = "recovery"

// Recovery returns the record of the site's last recovery, or nil. It works without quorum.
func (s *Service) Recovery(ctx context.Context) (*survivor.Recovery, error) {
	// The mark is read first, because it is removed only after the datastore has the record.
	if mark, err := survivor.Read[survivor.Recovery](s.cfg.RecoveredMark); mark != nil || err != nil {
		return mark, err
	}
	return load[*survivor.Recovery](ctx, s.cfg.KV, recoveryKey, true)
}

// updateRecovery changes the record, if there is one. It first moves the mark of a recovery into the datastore, where
// the next leader finds it.
func (s *Service) updateRecovery(ctx context.Context, change func(*survivor.Recovery) error) (*survivor.Recovery, error) {
	s.recovering.Lock()
	defer s.recovering.Unlock()
	r, err := load[*survivor.Recovery](ctx, s.cfg.KV, recoveryKey, false)
	mark, markErr := survivor.Read[survivor.Recovery](s.cfg.RecoveredMark)
	if err := errors.Join(err, markErr); err != nil || (r == nil && mark == nil) {
		return nil, err
	}
	before, _ := json.Marshal(r) // times and strings always encode
	if mark != nil && (r == nil || !r.At.Equal(mark.At)) {
		if r != nil && r.Use != survivor.UseCopy && r.PausesBackups() && s.cfg.Settings() != nil {
			mark.Earlier = new(r.Baseline())
		}
		r = mark
	}
	if err := change(r); err != nil {
		return r, err
	}
	if after, _ := json.Marshal(r); !slices.Equal(before, after) {
		err = store(ctx, s.cfg.KV, recoveryKey, r)
	}
	if err == nil && mark != nil {
		err = os.Remove(s.cfg.RecoveredMark)
	}
	return r, err
}

// runRecovery takes the steps that follow a recovery while this server leads. It ends when none is left.
func (s *Service) runRecovery(ctx context.Context) {
	verified := map[survivor.Backup]bool{}
	for began := time.Now(); ; {
		r, err := s.updateRecovery(ctx, func(*survivor.Recovery) error { return nil })
		if err == nil && (r == nil || (!r.PausesBackups() && !r.Reopen)) {
			return
		}
		pause := pollEvery
		if err == nil {
			if err = s.stepRecovery(ctx, *r, verified); err != nil { // the destination may be away for days
				pause = min(max(pause, time.Since(began)/20), time.Minute)
			}
			s.noteRecoveryProblem(ctx, err)
		}
		for idle := true; idle; idle = r != nil && !r.Reopen && !s.awaitsBackups(*r) {
			if !retry.Sleep(ctx, pause) {
				return
			}
		}
	}
}

func (s *Service) noteRecoveryProblem(ctx context.Context, problem error) {
	_, err := s.updateRecovery(ctx, func(r *survivor.Recovery) error {
		switch {
		case problem != nil:
			r.Problem = strings.TrimSuffix(oneLine(problem).Error()+"; "+remedy.Of(problem), "; ")
			if errors.Is(problem, backup.ErrDamaged) && r.Use == survivor.UseBackup {
				r.Use, r.Damaged = "", true // pods may use the copy again, which is all that there is
			}
		case !r.Damaged: // the next choice needs the reason why the backup was not restored
			r.Problem = ""
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		s.cfg.Log.Warn("the state of the recovery is not recorded", "err", err)
	}
}

func (s *Service) stepRecovery(ctx context.Context, r survivor.Recovery, verified map[survivor.Backup]bool) (err error) {
	if r.Reopen {
		err = s.reopenCopies(ctx, r)
	}
	switch {
	case !s.awaitsBackups(r):
	case !r.Compared:
		err = errors.Join(err, s.compareBackups(ctx))
	case r.Use == survivor.UseBackup:
		for _, newer := range r.Pending() {
			err = errors.Join(err, s.restoreNewer(ctx, newer, verified))
		}
	}
	return err
}

// compareBackups needs the newest readable backup only, because each backup carries over what it did not save itself.
func (s *Service) compareBackups(ctx context.Context) error {
	var newest repository.Backup
	repo, err := s.ownRepository(ctx)
	if err == nil {
		err = repo.Walk(ctx, func(b repository.Backup, unreadable error) bool { newest = b; return unreadable != nil })
	}
	if err != nil {
		return fmt.Errorf("look for a newer backup: %w", err)
	}
	_, err = s.updateRecovery(ctx, func(r *survivor.Recovery) error {
		r.Compared, r.Newer = true, nil
		for _, v := range newest.Volumes {
			if claim := v.Namespace + "/" + v.Claim; v.Taken.After(r.Baseline().Until(claim)) {
				r.Newer = append(r.Newer, survivor.Backup{Claim: claim, Name: newest.Name, Taken: v.Taken})
				s.cfg.Log.Warn("a backup is newer than the survivor's copy", "claim", claim, "backup", newest.Name, "taken", v.Taken)
			}
		}
		return nil
	})
	return err
}

// restoreNewer puts a backup in the place of a claim's copy, which stays on the disk. Pods are withheld meanwhile, so
// repeating this after a crash loses nothing.
func (s *Service) restoreNewer(ctx context.Context, newer survivor.Backup, verified map[survivor.Backup]bool) error {
	repo, err := s.ownRepository(ctx)
	if err != nil {
		return err
	}
	namespace, claim, _ := strings.Cut(newer.Claim, "/")
	ref, content, err := findClaim(ctx, repo, reference{backup: newer.Name, namespace: namespace, claim: claim})
	if err == nil && !verified[newer] {
		err = repo.Verify(ctx, content)
		verified[newer] = err == nil
	}
	volumes, listErr := s.cfg.Volumes.List(ctx)
	if err := errors.Join(err, listErr); err != nil {
		return fmt.Errorf("restore %s: %w", newer.Claim, err)
	}
	_, err = s.updateRecovery(ctx, func(r *survivor.Recovery) (err error) {
		if !r.Withholds(newer.Claim) { // the choice has changed during the verification
			return nil
		}
		if i := slices.IndexFunc(volumes, func(v api.Volume) bool { return claimOf(v) == newer.Claim }); i < 0 {
			// The claim was made after the survivor had lost touch.
			err = s.cfg.Claims.Create(ctx, namespace, claim, api.ClassName, content.SizeBytes, annotations(repo.ticket.Key, ref, content.SizeBytes))
		} else if err = fits(content, volumes[i]); err == nil {
			err = s.cfg.Volumes.Reset(ctx, volumes[i].ID, ref.source())
		}
		if err == nil {
			markRestored(r, newer.Claim)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("restore %s: %w", newer.Claim, err)
	}
	return nil
}

func markRestored(r *survivor.Recovery, claim string) {
	for i := range r.Newer {
		r.Newer[i].Restored = r.Newer[i].Restored || r.Newer[i].Claim == claim
	}
}

// reopenCopies lets the volumes that were behind go on with the survivor's copy, unless a backup may replace it.
func (s *Service) reopenCopies(ctx context.Context, r survivor.Recovery) error {
	volumes, err := s.cfg.Volumes.List(ctx)
	if err != nil {
		return err
	}
	var opened []string
	for _, v := range volumes {
		switch {
		case v.State != api.Unavailable || slices.Contains(r.Opened, v.ID):
			opened = append(opened, v.ID)
		case r.Undecided(claimOf(v)) && s.awaitsBackups(r):
		default:
			// A current copy is refused, and opens by itself in a moment.
			failed := s.cfg.Reopen(ctx, v.ID)
			if failed != nil && slices.ContainsFunc(r.Contact.Behind, func(b survivor.Behind) bool { return b.Volume == v.ID }) {
				err = errors.Join(err, fmt.Errorf("go on with the copy of %s: %w", claimOf(v), failed))
			}
		}
	}
	_, failed := s.updateRecovery(ctx, func(r *survivor.Recovery) error {
		if r.Opened = opened; len(opened) == len(volumes) {
			r.Reopen, r.Opened = false, nil
		}
		return nil
	})
	return errors.Join(err, failed)
}

// awaitsBackups is false while backups are off. The survivor's settings may be older than the backups, so the comparison
// is not dropped: it waits until they are turned on, and nothing else waits for it.
func (s *Service) awaitsBackups(r survivor.Recovery) bool {
	return s.cfg.Settings() != nil || r.Use == survivor.UseBackup
}

// choose settles the choice on the leader. Repeating a choice is harmless.
func (s *Service) choose(ctx context.Context, use survivor.Choice) error {
	if use == "" {
		return remedy.Wrap(errors.New("the choice is missing"), "choose backup or copy")
	} else if err := use.Check(); err != nil {
		return err
	}
	nothing := remedy.Wrap(errors.New("no backup waits for a choice"), "`atoll status` names a backup that is newer than a survivor's copy")
	r, err := s.updateRecovery(ctx, func(r *survivor.Recovery) error {
		if r.Use == use {
			return nil
		} else if !r.PausesBackups() || r.Use == survivor.UseCopy || !s.awaitsBackups(*r) {
			return nothing
		}
		r.Use, r.Reopen, r.Problem, r.Damaged = use, true, "", false
		return nil
	})
	if err == nil && r == nil {
		return nothing
	} else if err == nil {
		s.cfg.Log.Warn("a person has chosen between the survivor's copy and the backup", "use", use)
	}
	return err
}

// NewestBackup returns the latest time at which this server's datastore knows a backup to have been made.
func (s *Service) NewestBackup(ctx context.Context) (time.Time, error) {
	record, err := load[scheduleRecord](ctx, s.cfg.KV, scheduleKey, true)
	newest := record.Newest
	for _, taken := range record.Last {
		newest = latest(newest, taken)
	}
	return newest, err
}
