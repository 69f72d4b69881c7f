package sitebackup

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// restorePatience is long, because a new attempt first compares the whole volume with the backup.
	restorePatience = 24 * time.Hour
	// restoreAgainWithin limits the pause after a failure other than damage: somebody waits for the data.
	restoreAgainWithin = time.Minute
)

// progress is how much of its backup a volume has.
type progress struct {
	volume  string
	percent int
}

// restorer fills volumes from backups while this server leads.
type restorer struct {
	*Service
	record  *restoresRecord // nil until it is needed
	retries map[string]*backoff
}

func (s *Service) runRestores(ctx context.Context) {
	r := restorer{Service: s, retries: map[string]*backoff{}}
	for marked := true; ; {
		if marked {
			marked = r.noteSiteRestored(ctx) != nil
		}
		if err := r.reconcile(ctx); err != nil {
			s.cfg.Log.Debug("volumes are not restored now", "err", err)
		}
		if !retry.Sleep(ctx, pollEvery) {
			return
		}
	}
}

func (r *restorer) load(ctx context.Context) error {
	if r.record != nil {
		return nil
	}
	record, err := load[restoresRecord](ctx, r.cfg.KV, restoresKey, false)
	if err != nil {
		return err
	}
	if record.Volumes == nil {
		record.Volumes = map[string]restore{}
	}
	r.record = &record
	return nil
}

// noteSiteRestored moves the mark of `atoll snapshot restore` into the datastore, where the next leader finds it.
func (r *restorer) noteSiteRestored(ctx context.Context) error {
	if _, err := os.Stat(r.cfg.RestoredMark); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	record := restoresRecord{SiteRestored: time.Now(), Volumes: map[string]restore{}}
	if err := store(ctx, r.cfg.KV, restoresKey, record); err != nil {
		return err
	}
	r.record = &record
	return os.Remove(r.cfg.RestoredMark)
}

func (r *restorer) reconcile(ctx context.Context) error {
	volumes, err := r.cfg.Volumes.List(ctx)
	if err != nil {
		return err
	}
	exists := func(id string) bool {
		return slices.ContainsFunc(volumes, func(v api.Volume) bool { return v.ID == id })
	}
	for _, v := range volumes {
		ref, filling := fillingFrom(v)
		if !filling && (!v.Lost || v.Claim == "" || r.cfg.Settings() == nil) {
			continue
		}
		if err := r.load(ctx); err != nil {
			return err
		}
		maps.DeleteFunc(r.record.Volumes, func(id string, _ restore) bool { return !exists(id) })
		attempt := v.ID + "/" + ref.String() // another backup is tried at once
		if r.retries[attempt] == nil {
			r.retries[attempt] = &backoff{}
		}
		if !r.retries[attempt].due() {
			continue
		}
		if filling && !v.Lost {
			err = r.fill(ctx, v, ref)
		} else {
			err = r.replaceLost(ctx, v)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		r.retries[attempt].note(err)
		switch {
		case err == nil:
			delete(r.retries, attempt)
		case errors.Is(err, backup.ErrDamaged), errors.Is(err, backup.ErrNoBackup):
			r.giveUpFilling(ctx, v.ID, err)
		default:
			r.retries[attempt].pause = min(r.retries[attempt].pause, restoreAgainWithin)
		}
		r.report(ctx, v, restore{Taken: r.record.Volumes[v.ID].Taken, Problem: command.ProblemOf(err)})
	}
	return nil
}

// report records a restore's state for `atoll status`, if it has changed.
func (r *restorer) report(ctx context.Context, v api.Volume, now restore) {
	was := r.record.Volumes[v.ID]
	if was.Taken.Equal(now.Taken) && (was.Problem == now.Problem || (was.Problem != nil && now.Problem != nil && *was.Problem == *now.Problem)) {
		return
	}
	if now.Problem != nil {
		r.cfg.Log.Warn("restore delayed", "volume", v.ID, "err", now.Problem.Cause)
	}
	r.record.Volumes[v.ID] = now
	if err := store(ctx, r.cfg.KV, restoresKey, r.record); err != nil {
		r.cfg.Log.Warn("the state of a restore is not recorded", "err", err)
	}
}

// replaceLost points a volume that did not survive `atoll snapshot restore` at its newest backup. A volume that is lost
// in any other way is left to a person, who may be able to bring back a server with newer data.
func (r *restorer) replaceLost(ctx context.Context, v api.Volume) error {
	if ref, filling := fillingFrom(v); filling { // it had no content to lose
		return r.cfg.Volumes.Reset(ctx, v.ID, ref.source())
	}
	if !r.record.SiteRestored.After(latest(v.Created, v.Filled)) {
		return nil
	}
	schedule, err := load[scheduleRecord](ctx, r.cfg.KV, scheduleKey, true)
	if err != nil || schedule.Last[v.ID].After(r.record.SiteRestored) {
		return err
	}
	repo, err := r.repositoryWith(ctx, reference{namespace: v.Namespace, claim: v.Claim})
	if err != nil {
		return err
	}
	ref, content, err := findClaim(ctx, repo, reference{namespace: v.Namespace, claim: v.Claim})
	if err != nil {
		return err
	}
	if err := fits(content, v); err != nil {
		return err
	}
	return r.cfg.Volumes.Reset(ctx, v.ID, ref.source())
}

func (r *restorer) fill(ctx context.Context, v api.Volume, ref reference) error {
	repo, err := r.repositoryOf(ctx, ref)
	if err != nil {
		return err
	}
	_, content, err := findClaim(ctx, repo, ref)
	if err != nil {
		return err
	}
	if err := fits(content, v); err != nil {
		return err
	}
	r.report(ctx, v, restore{Taken: content.Taken})
	patience := backup.Patience{For: restorePatience, Waiting: func(err error) {
		if (err == nil) != (r.record.Volumes[v.ID].Problem == nil) {
			r.report(ctx, v, restore{Taken: content.Taken, Problem: command.ProblemOf(err)})
		}
	}}
	began := time.Now()
	kept := 0 // packs that an earlier attempt has written, perhaps on another server
	resume := func(ctx context.Context, have api.Checksummer) bool {
		kept = repo.Restored(backup.WithPatience(ctx, patience), content, have)
		return kept > 0
	}
	err = r.cfg.Volumes.Fill(ctx, v.ID, resume, func(ctx context.Context, to io.WriterAt) error {
		// Finding the backup takes time, in which somebody may have chosen another one.
		if volumes, err := r.cfg.Volumes.List(ctx); err != nil {
			return err
		} else if !slices.ContainsFunc(volumes, func(now api.Volume) bool { return now.ID == v.ID && now.Source != nil && *now.Source == *v.Source }) {
			return errors.New("the volume's source has changed")
		}
		for i := kept; i < len(content.Packs); i++ {
			r.filling.Store(&progress{v.ID, 100 * i / len(content.Packs)})
			one := content
			one.Packs = content.Packs[i : i+1]
			if err := repo.Restore(backup.WithPatience(ctx, patience), one, to); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		r.cfg.Log.Info("volume restored", "claim", ref.namespace+"/"+ref.claim, "volume", v.ID, "backup", ref.backup, "taken", content.Taken,
			"packs", len(content.Packs), "packsKept", kept, "took", time.Since(began).Round(time.Millisecond))
	}
	return err
}
