package sitebackup

// A replacement fills a second volume while the app runs, and then swaps the claim's volumes. Neither volume is ever
// written for the swap, so no crash can lose either content. This file takes the requests; replacer.go does the work.

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

// Swaps is the part of the site's volumes that gives a claim another volume.
type Swaps interface {
	// CheckSwap says why the claim of a volume cannot get a second one. Errors: api.ErrInvalid, api.ErrNoSpace.
	CheckSwap(ctx context.Context, id string, leastBytes int64) error
	// CreateLike creates a volume that can take the place of another one.
	CreateLike(ctx context.Context, id, like string, source *api.Source, leastBytes int64) error
	// Swap stops the pods of a claim, and moves the claim from one volume to another. It takes the site's turn, asks
	// begin, and leaves the turn to EndSwap. It is repeated until it returns nil or api.ErrInvalid.
	Swap(ctx context.Context, from, to string, begin func() error) error
	EndSwap(ctx context.Context)
	// Pods counts the pods that use a claim and have not ended.
	Pods(namespace, claim string) (all, ready int)
	// Discard deletes a volume that no PersistentVolume names. Errors: api.ErrInUse, api.ErrNotFound.
	Discard(ctx context.Context, id string) error
}

// keepEnded is how many replacements are remembered that have left no volume behind.
const keepEnded = 20

var requestID = regexp.MustCompile(`\A[a-z0-9]{8,32}\z`)

type replacements []command.Replacement

// last returns the newest replacement that matches, or nil.
func (all replacements) last(matches func(command.Replacement) bool) *command.Replacement {
	for i, r := range slices.Backward(all) {
		if matches(r) {
			return &all[i]
		}
	}
	return nil
}

func (all replacements) byID(id string) *command.Replacement {
	return all.last(func(r command.Replacement) bool { return r.ID == id })
}

// underWay returns the replacement that has not given the claim its content yet, or nil.
func (all replacements) underWay(claim string) *command.Replacement {
	return all.last(func(r command.Replacement) bool {
		return r.Name() == claim && (r.Phase == command.Filling || r.Phase == command.Swapping)
	})
}

// keeps reports whether the former volume of r is set aside: it exists, and no claim has had or is getting it since.
func (all replacements) keeps(r command.Replacement, volumes []api.Volume) bool {
	v, exists := volumeByID(volumes, r.Former)
	newest := all.last(func(o command.Replacement) bool {
		return (o.Former == r.Former || o.Volume == r.Former) && o.Phase != command.Failed && o.Phase != command.Cancelled
	})
	return exists && v.Claim == "" && !r.Swapped.IsZero() && newest != nil && newest.ID == r.ID
}

// abandoned reports whether r has filled a volume for nothing, which still exists.
func abandoned(r command.Replacement, volumes []api.Volume) bool {
	v, exists := volumeByID(volumes, r.Volume)
	return exists && v.Claim == "" && r.Backup != "" && r.Former != "" && (r.Phase == command.Failed || r.Phase == command.Cancelled)
}

// with adds r, which takes over from what the claim's earlier replacements still wait for.
func (all replacements) with(r command.Replacement, volumes []api.Volume) (next replacements) {
	for i, o := range all {
		if o.Name() == r.Name() && o.Phase == command.Starting {
			o.Phase = command.Done
		} else if o.Name() == r.Name() && o.Phase == command.Filling {
			o.Phase = command.Cancelled
		}
		if i >= len(all)-keepEnded || !o.Phase.Ended() || all.keeps(o, volumes) || abandoned(o, volumes) {
			next = append(next, o)
		}
	}
	r.Phase, r.Began = command.Filling, time.Now().UTC()
	return append(next, r)
}

func volumeByID(volumes []api.Volume, id string) (api.Volume, bool) {
	if i := slices.IndexFunc(volumes, func(v api.Volume) bool { return v.ID == id }); i >= 0 {
		return volumes[i], true
	}
	return api.Volume{}, false
}

func volumeOfClaim(volumes []api.Volume, r command.Request) (api.Volume, error) {
	if i := slices.IndexFunc(volumes, func(v api.Volume) bool { return v.Namespace == r.Namespace && v.Claim == r.Claim && v.Claim != "" }); i >= 0 {
		return volumes[i], nil
	}
	return api.Volume{}, remedy.Wrap(fmt.Errorf("claim %s/%s has no replicated volume", r.Namespace, r.Claim),
		"if the claim was deleted, bring it back with `atoll backup restore --to %s %s/%s`", r.Claim, r.Namespace, r.Claim)
}

func (s *Service) loadReplacements(ctx context.Context, stale bool) (replacements, []api.Volume, error) {
	record, err := load[replacementsRecord](ctx, s.cfg.KV, replacementsKey, stale)
	if err != nil {
		return nil, nil, err
	}
	volumes, err := s.cfg.Volumes.List(ctx)
	return record.Replacements, volumes, err
}

// changeReplacements stores what change returns.
func (s *Service) changeReplacements(ctx context.Context, change func(replacements, []api.Volume) (replacements, error)) error {
	s.replacing.Lock()
	defer s.replacing.Unlock()
	all, volumes, err := s.loadReplacements(ctx, false)
	if err == nil {
		all, err = change(all, volumes)
	}
	if err != nil {
		return err
	}
	if !s.cfg.Leads() {
		return errNoLeader()
	}
	defer loop.Wake(s.wakeReplacer)
	return store(ctx, s.cfg.KV, replacementsKey, replacementsRecord{all})
}

// replacementCommand serves the operations on replacements.
func (s *Service) replacementCommand(ctx context.Context, r command.Request) ([]command.Replacement, error) {
	all, volumes, err := s.loadReplacements(ctx, false)
	switch {
	case err != nil:
		return nil, err
	case r.Operation == command.Discard:
		return s.discard(ctx, r)
	case r.Operation == command.Restores, all.byID(r.ID) != nil: // a request that is repeated has its effect once
		return s.describeReplacements(ctx, r.ID)
	case !requestID.MatchString(r.ID):
		return nil, errors.New("the request has no valid ID")
	}
	plan := s.planUndo
	if r.Operation == command.Replace {
		plan = s.planReplacement
	}
	planned, err := plan(ctx, r, all, volumes)
	switch {
	case err != nil:
		return nil, err
	case r.DryRun:
		return []command.Replacement{planned}, nil
	case planned.Phase == command.Planned:
		err = s.beginReplacement(ctx, planned)
	case r.Operation == command.Undo && planned.Phase == command.Filling:
		err = s.cancelReplacement(ctx, planned.ID)
	}
	if err != nil {
		return nil, err
	}
	return s.describeReplacements(ctx, planned.ID)
}

// describeReplacements returns one replacement, or without an ID all, the newest first.
func (s *Service) describeReplacements(ctx context.Context, id string) (described []command.Replacement, err error) {
	loop.Wake(s.wakeReplacer) // it may have missed a short change of leader
	all, volumes, err := s.loadReplacements(ctx, false)
	if err != nil {
		return nil, err
	}
	restores, err := load[restoresRecord](ctx, s.cfg.KV, restoresKey, true)
	for _, r := range slices.Backward(all) {
		if id != "" && r.ID != id {
			continue
		}
		r.Kept = all.keeps(r, volumes)
		if v, exists := volumeByID(volumes, r.Volume); r.Phase == command.Filling && exists && v.State != api.Filling {
			r.Percent = 100
		} else if r.Phase == command.Filling && exists {
			if p := s.filling.Load(); p != nil && p.volume == r.Volume {
				r.Percent = p.percent
			}
			r.Problem = restores.Volumes[r.Volume].Problem
		}
		described = append(described, r)
	}
	return described, err
}

func errUnderWay(r command.Replacement) error {
	return remedy.Wrap(fmt.Errorf("a restore of claim %s is under way, to its state of %s", r.Name(), formatTime(r.Taken)),
		"`atoll backup restores` shows its progress, and `atoll backup undo %s` cancels it", r.Name())
}

// planReplacement returns a new replacement, or the same one if that is under way.
func (s *Service) planReplacement(ctx context.Context, r command.Request, all replacements, volumes []api.Volume) (none command.Replacement, err error) {
	if other := all.underWay(r.Namespace + "/" + r.Claim); other != nil {
		if other.Backup != "" && (r.Backup == "" || r.Backup == other.Backup) {
			return *other, nil
		} else if other.Former != "" {
			return none, errUnderWay(*other)
		}
	}
	v, err := volumeOfClaim(volumes, r)
	if err != nil {
		return none, err
	}
	ref := reference{backup: r.Backup, namespace: r.Namespace, claim: r.Claim}
	repo, err := s.repositoryWith(ctx, ref)
	if err != nil {
		return none, err
	}
	ref, content, err := findClaim(ctx, repo, ref)
	if err != nil {
		return none, err
	}
	planned := command.Replacement{
		ID: r.ID, Namespace: r.Namespace, Claim: r.Claim, Backup: ref.backup, Taken: content.Taken, SizeBytes: content.SizeBytes,
		Volume: v.ID, Phase: command.Planned,
	}
	if v.Lost || v.State == api.Filling { // there is nothing to keep
		return planned, fits(content, v)
	}
	switch obstacle := s.checkSwap(ctx, v.ID, content.SizeBytes); {
	case obstacle == nil:
		planned.Volume, planned.Former = "restored-"+r.ID, v.ID
		return planned, nil
	case !errors.Is(obstacle, api.ErrInvalid) && !errors.Is(obstacle, api.ErrNoSpace):
		return none, obstacle
	case v.Mounted:
		return none, remedy.Wrap(fmt.Errorf("claim %s is in use, and cannot get a second volume: %w", claimOf(v), obstacle),
			"or stop the pods that use the claim, whose volume is then overwritten")
	}
	if err := fits(content, v); err != nil || r.DryRun {
		return planned, err
	}
	if err := repo.Verify(ctx, content); err != nil { // never give up good data for a backup that turns out to be damaged
		return none, fmt.Errorf("nothing was changed: %w", err)
	}
	return planned, nil
}

// checkSwap also refuses while an older server could become the leader, which would leave the app stopped.
func (s *Service) checkSwap(ctx context.Context, volume string, leastBytes int64) error {
	if reason := s.cfg.MixedVersions(); reason != "" {
		return remedy.Wrap(api.Errorf(api.ErrInvalid, "%s", reason), "finish the upgrade")
	}
	return s.cfg.Swaps.CheckSwap(ctx, volume, leastBytes)
}

// planUndo returns a new replacement, or the one that is to be cancelled.
func (s *Service) planUndo(ctx context.Context, r command.Request, all replacements, volumes []api.Volume) (none command.Replacement, err error) {
	claim := r.Namespace + "/" + r.Claim
	if other := all.byID(r.Of); other != nil && other.Name() == claim && other.Phase == command.Cancelled {
		return *other, nil
	}
	switch other := all.underWay(claim); {
	case other == nil:
	case other.Phase == command.Filling && other.Former != "" && (r.Of == "" || r.Of == other.ID):
		return *other, nil
	default:
		return none, remedy.Wrap(fmt.Errorf("the restore of claim %s can no longer be cancelled", claim), "wait for its end, which `atoll backup restores` shows")
	}
	earlier := all.last(func(o command.Replacement) bool {
		return o.Name() == claim && all.keeps(o, volumes) && (r.Of == "" || r.Of == o.ID)
	})
	if earlier == nil {
		return none, remedy.Wrap(fmt.Errorf("the site keeps no former content of claim %s", claim), "see `atoll backup restores`, or restore a backup")
	}
	v, err := volumeOfClaim(volumes, r)
	if err != nil {
		return none, err
	}
	if err := s.checkSwap(ctx, v.ID, 0); err != nil && !errors.Is(err, api.ErrNoSpace) { // both volumes exist
		return none, err
	}
	return command.Replacement{
		ID: r.ID, Namespace: r.Namespace, Claim: r.Claim, Undoes: earlier.ID, Taken: earlier.Stopped,
		Volume: earlier.Former, Former: v.ID, Phase: command.Planned,
	}, nil
}

func (s *Service) beginReplacement(ctx context.Context, r command.Replacement) error {
	err := s.changeReplacements(ctx, func(all replacements, volumes []api.Volume) (replacements, error) {
		if all.byID(r.ID) != nil {
			return all, nil
		}
		if other := all.underWay(r.Name()); other != nil && other.Former != "" {
			return nil, errUnderWay(*other)
		}
		if r.Former == "" {
			err := s.cfg.Volumes.Reset(ctx, r.Volume, referenceOf(r).source())
			if errors.Is(err, api.ErrInUse) {
				return nil, remedy.Wrap(fmt.Errorf("claim %s is in use", r.Name()), "stop the pods that use it, or restore into a new claim with --to")
			} else if err != nil {
				return nil, err
			}
			if err := s.noteChoice(ctx, r); err != nil {
				return nil, err
			}
		}
		return all.with(r, volumes), nil
	})
	if err == nil {
		s.cfg.Log.Info("restore ordered", "claim", r.Name(), "backup", r.Backup, "volume", r.Volume, "taken", r.Taken)
	}
	return err
}

func referenceOf(r command.Replacement) reference {
	return reference{backup: r.Backup, namespace: r.Namespace, claim: r.Claim}
}

func (s *Service) cancelReplacement(ctx context.Context, id string) error {
	err := s.advance(ctx, id, command.Filling, func(r *command.Replacement) { r.Phase, r.Problem = command.Cancelled, nil })
	if errors.Is(err, errOvertaken) {
		return remedy.Wrap(errors.New("the restore has just gone ahead"), "repeat the command to change back")
	}
	return err
}

// discard deletes the former contents of a claim, and returns the replacements that had set them aside.
func (s *Service) discard(ctx context.Context, r command.Request) (discarded []command.Replacement, err error) {
	s.replacing.Lock() // keeps an undo from choosing one of them
	defer s.replacing.Unlock()
	all, volumes, err := s.loadReplacements(ctx, false)
	if err != nil {
		return nil, err
	}
	for _, o := range all {
		if o.Namespace != r.Namespace || o.Claim != r.Claim || !all.keeps(o, volumes) {
			continue
		}
		if !r.DryRun {
			if err := s.cfg.Swaps.Discard(ctx, o.Former); err != nil {
				return nil, fmt.Errorf("delete the content of %s: %w", formatTime(o.Stopped), err)
			}
		}
		discarded = append(discarded, o)
	}
	if len(discarded) == 0 {
		return nil, remedy.Wrap(fmt.Errorf("the site keeps no former content of claim %s/%s", r.Namespace, r.Claim), "see `atoll backup restores`")
	}
	return discarded, nil
}

// replacementNotes is for `atoll status`.
func (s *Service) replacementNotes(ctx context.Context) (notes []error) {
	all, volumes, err := s.loadReplacements(ctx, true)
	if err != nil {
		return []error{fmt.Errorf("the state of restores is not known: %w", err)}
	}
	for _, r := range all {
		if all.keeps(r, volumes) {
			notes = append(notes, remedy.Wrap(fmt.Errorf("the content that claim %s had at %s is kept as volume %s", r.Name(), formatTime(r.Stopped), r.Former),
				"bring it back with `atoll backup undo %[1]s`, or free its space with `atoll backup discard %[1]s`", r.Name()))
		} else if r.Former != "" && !r.Phase.Ended() {
			notes = append(notes, remedy.Wrap(fmt.Errorf("claim %s is being restored to its state of %s", r.Name(), formatTime(r.Taken)),
				"`atoll backup restores` shows the progress"))
		}
	}
	return notes
}
