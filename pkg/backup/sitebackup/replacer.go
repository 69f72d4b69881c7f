package sitebackup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	replaceEvery = time.Second
	// startTimeout is how long a replacement waits for the site to trade again.
	startTimeout = 5 * time.Minute
	// podsReturnWithin is how long a workload may take to create its pods again. Those of an ended Job do not return.
	podsReturnWithin = 30 * time.Second
)

// errOvertaken means that a replacement has left the phase in which a step had found it.
var errOvertaken = errors.New("the restore has been cancelled")

// runReplacements works on the replacements while this server leads. Without one, it has no timer.
func (s *Service) runReplacements(ctx context.Context) {
	for {
		all, volumes, err := s.loadReplacements(ctx, false)
		busy := err != nil
		for _, r := range all {
			if err == nil && s.work(ctx, r, volumes) {
				busy = true
			}
		}
		if (busy && !retry.Sleep(ctx, replaceEvery)) || (!busy && !loop.Wait(ctx, s.wakeReplacer)) {
			return
		}
	}
}

// work takes the next step of a replacement, and reports whether there may be another.
func (s *Service) work(ctx context.Context, r command.Replacement, volumes []api.Volume) bool {
	var err error
	switch {
	case abandoned(r, volumes):
		return !errors.Is(s.cfg.Swaps.Discard(ctx, r.Volume), api.ErrInUse) // somebody has taken it into use
	case r.Phase.Ended():
		return false
	case r.Phase == command.Filling:
		err = s.awaitContent(ctx, &r, volumes)
	case r.Phase == command.Swapping:
		err = s.swap(ctx, &r)
	case r.Phase == command.Starting:
		err = s.awaitTrade(ctx, r)
	}
	problem := command.ProblemOf(err)
	switch {
	case ctx.Err() != nil, errors.Is(err, errOvertaken):
	case errors.Is(err, api.ErrInvalid), errors.Is(err, api.ErrNoSpace):
		s.failReplacement(ctx, r, err)
	case problem != nil && (r.Problem == nil || *r.Problem != *problem), problem == nil && r.Problem != nil:
		_ = s.advance(ctx, r.ID, r.Phase, func(r *command.Replacement) { r.Problem = problem }) // for information only
	}
	return true
}

// advance changes a replacement that is still in a phase. Errors: errOvertaken.
func (s *Service) advance(ctx context.Context, id string, phase command.Phase, change func(*command.Replacement)) error {
	return s.changeReplacements(ctx, func(all replacements, _ []api.Volume) (replacements, error) {
		r := all.byID(id)
		if r == nil || r.Phase != phase {
			return nil, errOvertaken
		}
		change(r)
		return all, nil
	})
}

// failReplacement is called again after an error, since the cause lasts.
func (s *Service) failReplacement(ctx context.Context, r command.Replacement, cause error) {
	if s.advance(ctx, r.ID, r.Phase, func(r *command.Replacement) { r.Phase, r.Problem = command.Failed, command.ProblemOf(cause) }) != nil {
		return
	}
	s.cfg.Log.Warn("restore failed", "claim", r.Name(), "err", cause)
	if r.Phase == command.Swapping {
		s.cfg.Swaps.EndSwap(ctx)
	}
}

// giveUpFilling fails the replacement that waits for a volume, if there is one.
func (s *Service) giveUpFilling(ctx context.Context, volume string, cause error) {
	all, _, _ := s.loadReplacements(ctx, false) // the next attempt to fill the volume comes here again
	if r := all.last(func(r command.Replacement) bool { return r.Volume == volume && r.Phase == command.Filling }); r != nil {
		s.failReplacement(ctx, *r, cause)
	}
}

// awaitContent creates the volume, which the restorer fills, and swaps once it is complete.
func (s *Service) awaitContent(ctx context.Context, r *command.Replacement, volumes []api.Volume) error {
	if err := s.checkStillWanted(ctx, *r); err != nil {
		return err
	}
	v, exists := volumeByID(volumes, r.Volume)
	switch {
	case !exists && (r.Backup == "" || r.Former == ""):
		return api.Errorf(api.ErrInvalid, "volume %s was deleted", r.Volume)
	case !exists:
		return s.cfg.Swaps.CreateLike(ctx, r.Volume, r.Former, referenceOf(*r).source(), r.SizeBytes)
	case v.State == api.Filling:
		return nil
	case r.Former == "":
		return s.advance(ctx, r.ID, r.Phase, func(r *command.Replacement) { r.Phase, r.Swapped, r.Problem = command.Done, time.Now().UTC(), nil })
	case v.State == api.Unavailable:
		return fmt.Errorf("the other volume is unavailable: %w", command.ErrorOf(v.Problem))
	}
	return s.swap(ctx, r)
}

// checkStillWanted refuses an order that has come back with a snapshot. It would replace data that is newer than the order.
func (s *Service) checkStillWanted(ctx context.Context, r command.Replacement) error {
	if _, err := os.Stat(s.cfg.RestoredMark); err == nil {
		return errors.New("the site is starting from a snapshot")
	}
	record, err := load[restoresRecord](ctx, s.cfg.KV, restoresKey, false)
	if err == nil && record.SiteRestored.After(r.Began) {
		return api.Errorf(api.ErrInvalid, "the whole site was restored meanwhile")
	}
	return err
}

func (s *Service) swap(ctx context.Context, r *command.Replacement) error {
	err := s.cfg.Swaps.Swap(ctx, r.Former, r.Volume, func() error {
		pods, _ := s.cfg.Swaps.Pods(r.Namespace, r.Claim)
		err := s.advance(ctx, r.ID, r.Phase, func(r *command.Replacement) {
			r.Phase, r.Stopped, r.HadPods, r.Problem = command.Swapping, time.Now().UTC(), pods > 0, nil
		})
		if err == nil {
			r.Phase, r.Problem = command.Swapping, nil
		}
		return err
	})
	if err == nil {
		err = s.noteChoice(ctx, *r)
	}
	if err != nil {
		return err
	}
	s.cfg.Log.Info("claim restored", "claim", r.Name(), "volume", r.Volume, "former", r.Former, "taken", r.Taken)
	return s.advance(ctx, r.ID, r.Phase, func(r *command.Replacement) { r.Phase, r.Swapped, r.Problem = command.Starting, time.Now().UTC(), nil })
}

// noteChoice settles, after a recovery, that a person has chosen the content of a claim.
func (s *Service) noteChoice(ctx context.Context, r command.Replacement) error {
	_, err := s.updateRecovery(ctx, func(recovery *survivor.Recovery) error { markRestored(recovery, r.Name()); return nil })
	return err
}

// awaitTrade answers only for an outage that the replacement has caused.
func (s *Service) awaitTrade(ctx context.Context, r command.Replacement) error {
	var closed error
	switch pods, ready := s.cfg.Swaps.Pods(r.Namespace, r.Claim); {
	case !r.HadPods:
	case ready == 0 && (pods > 0 || time.Since(r.Swapped) < podsReturnWithin):
		closed = errors.New("no pod that uses the claim is ready")
	default:
		closed = s.cfg.Closed(ctx)
	}
	if closed != nil && time.Since(r.Swapped).Abs() < startTimeout {
		return closed
	}
	if closed != nil {
		closed = remedy.Instead(closed, "look at the app's logs, or change back with `atoll backup undo %s`", r.Name())
	}
	s.cfg.Swaps.EndSwap(ctx)
	s.extraRound.Store(true) // or the loss of the site would bring back the content that was just replaced
	return s.advance(ctx, r.ID, r.Phase, func(r *command.Replacement) { r.Phase, r.Problem = command.Done, command.ProblemOf(closed) })
}
