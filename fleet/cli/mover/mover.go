// Package mover drives the two hubs of a move. It keeps no state: each run reads both hubs and does what is left.
package mover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// Move is one site's move.
type Move struct {
	Site     string
	From, To hubclient.MoveEnd
	Allow    []string // apps that may change or be removed
	DryRun   bool
	// Patience limits the wait for the site, which begins when the backups are copied. Zero waits for ever.
	Patience time.Duration
	Poll     time.Duration
	Progress func(line string)
}

// Result describes a move that has finished, or that a dry run has checked.
type Result struct {
	Site    string            `json:"site"`
	From    string            `json:"from"`
	To      string            `json:"to"`
	Epoch   int64             `json:"epoch,omitempty"`
	Moved   bool              `json:"moved"`
	Changes []sitemove.Change `json:"changes,omitempty"`
	// Backups are the repositories at the new hub; in a dry run, those to copy.
	Backups []backup.Summary `json:"backups,omitempty"`
	// DeclaredIn is the file that declares the site in the old hub's repository.
	DeclaredIn string `json:"declaredIn,omitempty"`
	// BackupLacking tells that the site's newest backup is damaged or missing at the old hub, which a move does not repair.
	BackupLacking bool `json:"backupLacking,omitempty"`
}

func (m Move) read(ctx context.Context) (from, to hubapi.MoveState, err error) {
	if from, err = m.From.State(ctx); err != nil {
		return from, to, fmt.Errorf("ask the old hub: %w", err)
	}
	if to, err = m.To.State(ctx); err != nil {
		return from, to, fmt.Errorf("ask the new hub: %w", err)
	}
	return from, to, nil
}

// Run moves the site, or goes on with its move.
func (m Move) Run(ctx context.Context) (Result, error) {
	from, to, err := m.read(ctx)
	if err != nil {
		return Result{}, err
	}
	result := Result{Site: m.Site, From: from.Hub, To: to.Hub, Backups: from.Repositories}
	if from.Site != nil {
		result.DeclaredIn = from.Site.Object.Spec.DeclaredIn
		result.BackupLacking = !from.Site.Object.Status.Storage.MissingBackup().IsZero()
	}
	switch d := from.Departure; {
	case HasLeft(from, to), from.Site == nil && d == nil && to.Arrival != nil && to.Arrival.Arrived:
	case from.Hub == to.Hub:
		return result, remedy.Wrap(fmt.Errorf("%s is both the old and the new hub", to.Hub), "name another hub with --to")
	case d != nil && d.Hub != to.Hub:
		return result, remedy.Wrap(fmt.Errorf("%s is already moving to %s", m.Site, d.Hub), "finish that move, or end it with --cancel")
	case d != nil && d.Taken:
	case from.Site == nil && to.Site != nil && to.Arrival == nil:
		return result, remedy.Wrap(fmt.Errorf("%s belongs to %s already", m.Site, to.Hub), "name another hub with --to")
	case from.Site == nil:
		return result, remedy.Wrap(fmt.Errorf("no site named %s has enrolled at %s", m.Site, from.Hub), "see `atoll fleet site list`")
	default:
		if result.Changes, err = m.order(ctx, from, to); err != nil {
			// The site may have taken an earlier order meanwhile.
			if now, readErr := m.From.State(ctx); readErr != nil || now.Departure == nil || !now.Departure.Taken {
				return result, err
			}
		}
	}
	if m.DryRun {
		return result, nil
	}
	if from, to, err = m.await(ctx); err == nil {
		err = m.finish(ctx, from, to)
	}
	if err != nil {
		return result, err
	}
	result.Moved, result.Epoch, result.Backups = true, to.Arrival.Epoch, to.Repositories
	return result, nil
}

// HasLeft reports whether the site of one hub has arrived at another since. That is also how a hub looks that was
// restored from a backup made before the move.
func HasLeft(from, to hubapi.MoveState) bool {
	a := to.Arrival
	return a != nil && a.Arrived && from.Hub != to.Hub && from.Site != nil && a.Key == from.Site.Identity.Key &&
		(from.Arrival == nil || from.Arrival.Epoch < a.Epoch)
}

// order prepares the new hub before the old one tells the site.
func (m Move) order(ctx context.Context, from, to hubapi.MoveState) ([]sitemove.Change, error) {
	if p := from.Obstacle; p != nil {
		return nil, remedy.Wrap(errors.New(p.Detail), "%s", p.Remedy)
	}
	epoch := from.NextEpoch
	if d := from.Departure; d != nil {
		epoch = d.Epoch
	}
	changes, err := m.To.Expect(ctx, hubapi.NewArrival{From: from.Hub, Epoch: epoch, Site: *from.Site, Allow: m.Allow, DryRun: m.DryRun})
	if err != nil {
		return nil, fmt.Errorf("%s does not take %s: %w", to.Hub, m.Site, err)
	}
	if m.DryRun {
		return changes, nil
	}
	m.Progress(to.Hub + " expects the site")
	return changes, m.copyAndOrder(ctx, sitemove.Order{Epoch: epoch, Hub: to.Hub, Roots: to.Roots}, from, to)
}

func (m Move) copyAndOrder(ctx context.Context, order sitemove.Order, from, to hubapi.MoveState) (err error) {
	if from.Backups != to.Backups {
		if err := mirror(ctx, m.From.Backups(), m.To.Backups(), m.Progress); err != nil {
			return fmt.Errorf("copy the backups: %w", err)
		}
		if to, err = m.To.State(ctx); err != nil {
			return fmt.Errorf("ask the new hub: %w", err)
		}
	}
	if err := m.From.Order(ctx, hubapi.NewDeparture{Order: order, Backups: to.Backups}); err != nil {
		return fmt.Errorf("order the move at the old hub: %w", err)
	}
	return nil
}

var errCancelled = errors.New("the move was cancelled")

// await outlasts a restart of either hub, and copies what the site backs up before it leaves.
func (m Move) await(ctx context.Context) (from, to hubapi.MoveState, err error) {
	for began, shown := time.Now(), ""; ; {
		line := ""
		if from, to, err = m.read(ctx); err == nil {
			line, err = m.step(ctx, from, to)
		}
		switch {
		case err == nil && line == "", errors.Is(err, errCancelled):
			return from, to, err
		case err != nil && ctx.Err() == nil:
			line = err.Error()
		}
		if line = wire.OneLine(line); line != shown && line != "" {
			shown = line
			m.Progress(line)
		}
		if (m.Patience > 0 && time.Since(began) > m.Patience) || !retry.Sleep(ctx, m.Poll) {
			return from, to, remedy.Wrap(fmt.Errorf("stopped following the move of %s: %s", m.Site, shown),
				"the order stands, so run the command again to finish the move; or add --cancel while the site has not left")
		}
	}
}

// step returns what the move waits for, or "" when the site is at the new hub.
func (m Move) step(ctx context.Context, from, to hubapi.MoveState) (string, error) {
	switch d := from.Departure; {
	case to.Arrival != nil && to.Arrival.Arrived && to.Site != nil:
		if st := to.Site.Object.Status; st.Phase == api.PhaseConnected && st.Generation < st.DesiredGeneration {
			return "the site is connected to the new hub, and fetches its release", nil
		}
		return "", nil
	case d == nil:
		return "", errCancelled
	case d.Taken:
		return "the site has left the old hub; waiting for it at the new hub", nil
	case from.Obstacle != nil:
		return from.Obstacle.Detail, nil
	case from.Backups != d.Backups:
		return "the site has written to its backups, which are copied again", m.copyAndOrder(ctx, d.Order, from, to)
	case d.Problem != "":
		return "the site stays with the old hub: " + d.Problem, nil
	case from.Site != nil && from.Site.Object.Status.Phase != api.PhaseConnected:
		return "the site is not connected, and moves when it returns", nil
	}
	return "the move is ordered; waiting for the site", nil
}

// finish lets the old hub delete its backups only if the new hub still has each repository, at least as new.
func (m Move) finish(ctx context.Context, from, to hubapi.MoveState) error {
	if from.Site == nil && from.Departure == nil {
		return nil
	}
	for _, old := range from.Repositories {
		kept := func(r backup.Summary) bool { return r.ID == old.ID && !r.Newest.Before(old.Newest) }
		if old.Backups > 0 && !slices.ContainsFunc(to.Repositories, kept) {
			return remedy.Wrap(fmt.Errorf("%s has moved, but the new hub lacks backups of repository %s, so the old hub keeps them", m.Site, old.ID),
				"copy backups/%s from the old hub's storage, or give them up there with `atoll fleet site backups delete`; then repeat this command", m.Site)
		}
	}
	if err := m.From.Finish(ctx, sitemove.Order{Epoch: to.Arrival.Epoch, Hub: to.Hub, Roots: to.Roots}); err != nil {
		return fmt.Errorf("%s has moved, but the old hub still lists it: %w", m.Site, err)
	}
	m.Progress(from.Hub + " has deleted the site and its backups")
	return nil
}

// Cancel ends a move that the site has not taken. The old hub goes first, because only it decides between the two.
func (m Move) Cancel(ctx context.Context) error {
	from, err := m.From.State(ctx)
	if err == nil {
		err = m.From.CancelOrder(ctx)
	}
	if err != nil {
		return fmt.Errorf("cancel the move at the old hub: %w", err)
	}
	to, err := m.To.State(ctx)
	switch a := to.Arrival; {
	case err != nil:
	case a != nil && a.Arrived && (from.Site == nil || HasLeft(from, to)):
		return remedy.Wrap(fmt.Errorf("%s has moved already", m.Site), "repeat the command without --cancel, and then move the site back")
	case a != nil && !a.Arrived && a.From == from.Hub && from.Site != nil:
		err = m.To.CancelArrival(ctx)
	case from.Departure == nil:
		return remedy.Wrap(fmt.Errorf("%s has no move from %s to %s", m.Site, from.Hub, to.Hub), "check --from and --to")
	}
	if err != nil {
		return remedy.Instead(fmt.Errorf("%s stays with %s, but the other hub may keep a pending site and copied backups: %w", m.Site, from.Hub, err),
			"repeat this command when that hub answers")
	}
	return nil
}
