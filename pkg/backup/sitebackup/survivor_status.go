package sitebackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// recoveredFor is how long `atoll status` mentions a recovery, and how long a newer backup is kept from expiring so
	// that a person can copy data out of it.
	recoveredFor = 7 * 24 * time.Hour
	// compareWithin is how long the comparison may fail before that is a problem: the site has to connect to its hub.
	compareWithin = time.Minute
	chooseRemedy  = "run `atoll backup choose --yes backup` to restore it, or `atoll backup choose --yes copy` to go on without it; " +
		"from the hub, run `atoll fleet site recover` again"
)

// admitBackup refuses a backup that could displace a better one. Otherwise it returns the backups that must not expire.
func (s *Service) admitBackup(ctx context.Context) (kept []string, err error) {
	r, err := s.Recovery(ctx)
	if r == nil {
		return nil, err
	}
	if r.PausesBackups() {
		return nil, paused(*r)
	}
	for _, b := range r.Newer {
		if time.Since(r.At) < recoveredFor {
			kept = append(kept, b.Name)
		}
	}
	return kept, nil
}

// paused explains a pause of the backups. Its text holds times and not ages, so that it does not change.
func paused(r survivor.Recovery) error {
	var newer []string
	for _, b := range r.Pending() {
		newer = append(newer, b.String())
	}
	failure := ""
	if r.Problem != "" {
		failure = " (" + r.Problem + ")"
	}
	switch {
	case r.Open():
		return remedy.Wrap(fmt.Errorf("%s, which is newer than the survivor's copy; backups are paused until you choose%s", enumerate(newer), failure), chooseRemedy)
	case r.Compared:
		return remedy.Wrap(fmt.Errorf("%s, and is about to replace the survivor's copy%s", enumerate(newer), failure),
			"wait, or go on without it: `atoll backup choose --yes copy`")
	}
	return remedy.Wrap(fmt.Errorf("backups are paused until they have been compared with the survivor's copies%s", failure),
		"check the way to the backups' destination")
}

// recoveryProblem is what a recovery has left for a person, or nil.
func (s *Service) recoveryProblem(ctx context.Context) error {
	r, err := s.Recovery(ctx)
	switch {
	case err != nil && ctx.Err() == nil:
		return fmt.Errorf("the state of the last recovery is not known: %w", err)
	case r == nil, !r.Compared && r.Use != survivor.UseBackup && (s.cfg.Settings() == nil || time.Since(r.At) < compareWithin):
		return nil
	case r.PausesBackups():
		return paused(*r)
	}
	return nil
}

// RecoveryProblems returns what `atoll status` shows as degraded after a recovery.
func (s *Service) RecoveryProblems() []error {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	if err := s.recoveryProblem(ctx); err != nil {
		return []error{err}
	}
	return nil
}

// RecoveryNotes says what a recent recovery may have lost.
func (s *Service) RecoveryNotes() []error {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	r, _ := s.Recovery(ctx) // RecoveryProblems reports the error
	if r == nil || (time.Since(r.At) > recoveredFor && !r.Open()) {
		return nil
	}
	clauses := append([]string{"the site was recovered from quorum loss at " + survivor.Stamp(r.At)}, r.Contact.Loss()...)
	for _, b := range r.Newer {
		if b.Restored {
			clauses = append(clauses, fmt.Sprintf("volume %s was restored from a backup", b.Claim))
		} else if r.Use == survivor.UseCopy {
			clauses = append(clauses, fmt.Sprintf("%s, and is kept until %s", b, survivor.Stamp(r.At.Add(recoveredFor))))
		}
	}
	return []error{errors.New(strings.Join(clauses, "; "))}
}

// Settled reports whether a recovery has no step left that the site takes by itself.
func (s *Service) Settled(ctx context.Context, r survivor.Recovery) bool {
	if r.Open() {
		return true
	}
	volumes, err := s.cfg.Volumes.List(ctx)
	return err == nil && !r.Reopen && (!r.PausesBackups() || !s.awaitsBackups(r) || r.Use == survivor.UseCopy) &&
		!slices.ContainsFunc(volumes, func(v api.Volume) bool { _, filling := fillingFrom(v); return filling })
}
