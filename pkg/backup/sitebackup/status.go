package sitebackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	statusTimeout = time.Second
	// restoredNoteFor is how long `atoll status` gives the age of restored data.
	restoredNoteFor = 24 * time.Hour
)

// state is what a server knows of the site's own backups.
type state struct {
	record  scheduleRecord
	plan    schedule
	volumes []api.Volume

	readBack    readBackRecord
	verifyEvery time.Duration
}

// state returns nil while backups are off.
func (s *Service) state(ctx context.Context) (*state, error) {
	spec := s.cfg.Settings()
	if spec == nil {
		return nil, nil
	}
	plan, planErr := newSchedule(spec, s.cfg.Site)
	record, recordErr := load[scheduleRecord](ctx, s.cfg.KV, scheduleKey, true)
	volumes, listErr := s.cfg.Volumes.List(ctx)
	readBack, readBackErr := load[readBackRecord](ctx, s.cfg.KV, readBackKey, true)
	return &state{record, plan, volumes, readBack, spec.VerifyInterval()}, errors.Join(planErr, recordErr, listErr, readBackErr)
}

// Enrolled reports whether the site belongs to a fleet.
func (s *Service) Enrolled() bool {
	hub, _ := s.offers()
	return hub != nil && hub.Site() != ""
}

// Status implements api.Backups.
func (s *Service) Status(ctx context.Context) (api.BackupStatus, error) {
	st, err := s.state(ctx)
	if err != nil {
		return api.BackupStatus{}, err
	}
	if st == nil {
		return api.BackupStatus{Unconfigured: s.Enrolled()}, nil
	}
	now := time.Now()
	problem := cmp.Or(s.recoveryProblem(ctx), st.problem(now), st.readBack.problem(st.verifyEvery, now))
	status := api.BackupStatus{Interval: st.plan.interval(now), Last: st.record.Last, Problem: command.ProblemOf(problem)}
	status.AtHub = st.record.Location.Kind == backup.Hub
	if !st.record.Newest.IsZero() {
		status.Ticket = st.record.Ticket
	}
	return status, nil
}

// problem says why backups fail or are overdue. Its text holds times and not ages, so that it does not change.
func (st *state) problem(now time.Time) error {
	cause := command.ErrorOf(st.record.Problem)
	var late []string
	for _, v := range st.volumes {
		last := st.record.Last[v.ID]
		if v.Claim == "" || v.Snapshot || v.State == api.Filling || st.record.Since.IsZero() ||
			!st.plan.overdue(latest(last, v.Created, v.Filled, st.record.Since), now) {
			continue
		}
		if last.IsZero() {
			late = append(late, claimOf(v)+" (none yet)")
		} else {
			late = append(late, fmt.Sprintf("%s (last %s)", claimOf(v), formatTime(last)))
		}
	}
	if cause == nil && len(late) > 0 {
		cause = command.ErrorOf(st.record.Waiting)
	}
	switch {
	case len(late) > 0 && cause != nil:
		return fmt.Errorf("backups are overdue for %s: %w", enumerate(late), oneLine(cause))
	case len(late) > 0:
		return remedy.Wrap(fmt.Errorf("backups are overdue for %s", enumerate(late)),
			"check that the site has quorum; if an upload is in progress, allow it more bandwidth or back up less often")
	case cause != nil:
		return fmt.Errorf("the last backup failed: %w", oneLine(cause))
	}
	return nil
}

func oneLine(err error) error {
	return command.ErrorOf(&api.Problem{Cause: strings.ReplaceAll(err.Error(), "\n", "; "), Remedy: remedy.Of(err)})
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func enumerate(names []string) string {
	const most = 5
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// Problems returns what `atoll status` shows as degraded.
func (s *Service) Problems() []error { problems, _ := s.assess(); return problems }

// Notes returns what `atoll status` shows for information.
func (s *Service) Notes() []error { _, notes := s.assess(); return notes }

func (s *Service) assess() (problems, notes []error) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	problems, notes = s.assessRestores(ctx)
	notes = append(notes, s.replacementNotes(ctx)...)
	st, err := s.state(ctx)
	if err != nil {
		return problems, append(notes, fmt.Errorf("the state of backups is not known: %w", err))
	} else if st == nil {
		return problems, notes
	}
	if err := st.problem(time.Now()); err != nil {
		problems = append(problems, err)
	} else if st.record.Waiting != nil {
		notes = append(notes, fmt.Errorf("a backup is waiting for its destination: %w", command.ErrorOf(st.record.Waiting)))
	}
	if err := st.readBack.problem(st.verifyEvery, time.Now()); err != nil {
		problems = append(problems, err)
	} else if r := st.readBack; r.Verified != "" && time.Since(r.Ended) < restoredNoteFor {
		notes = append(notes, fmt.Errorf("backup %s was read back and verified at %s", r.Verified, formatTime(r.Ended)))
	}
	if len(st.record.Local) > 0 {
		notes = append(notes, remedy.Wrap(fmt.Errorf("backups cover only replicated volumes, and not %s", enumerate(st.record.Local)),
			"move data that must survive with `atoll volume migrate NAMESPACE/CLAIM`"))
	}
	return problems, notes
}

func (s *Service) assessRestores(ctx context.Context) (problems, notes []error) {
	volumes, _ := s.cfg.Volumes.List(ctx) // the volumes report their own trouble
	volumes = slices.DeleteFunc(volumes, func(v api.Volume) bool {
		_, restored := restoredFrom(v)
		return v.Claim == "" || (!v.Lost && (!restored || (v.State != api.Filling && time.Since(v.Filled) > restoredNoteFor)))
	})
	if len(volumes) == 0 {
		return nil, nil
	}
	record, err := load[restoresRecord](ctx, s.cfg.KV, restoresKey, true)
	if err != nil {
		return nil, []error{fmt.Errorf("the state of restores is not known: %w", err)}
	}
	for _, v := range volumes {
		switch r := record.Volumes[v.ID]; {
		case r.Problem != nil && (v.Lost || v.State == api.Filling):
			problems = append(problems, fmt.Errorf("claim %s is not restored yet: %w", claimOf(v), command.ErrorOf(r.Problem)))
		case v.Lost || r.Taken.IsZero():
		case v.State == api.Filling:
			notes = append(notes, fmt.Errorf("claim %s is being restored to its state of %s; its pods wait", claimOf(v), formatTime(r.Taken)))
		default:
			notes = append(notes, fmt.Errorf("claim %s was restored to its state of %s, which was %s old then",
				claimOf(v), formatTime(r.Taken), v.Filled.Sub(r.Taken).Round(time.Second)))
		}
	}
	return problems, notes
}
