package sitebackup

import (
	"context"
	"errors"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
)

var errPaused = errors.New("scheduled backups are paused while the site is on its backup link")

// UplinkPaused reports whether the site's backup link pauses backups over the uplink. s may be nil.
func (s *Service) UplinkPaused() bool { return s != nil && isClosed(s.uplinkPause()) }

func (s *Service) uplinkPause() <-chan struct{} {
	if hub, _ := s.offers(); hub != nil && hub.Paused != nil {
		return hub.Paused()
	}
	return nil
}

// pauseOf returns a channel that is closed when a round has to stop. A directory is not behind the uplink, and a backup
// that somebody has requested is worth its cost.
func (s *Service) pauseOf(spec *settings.Backups, requested bool) <-chan struct{} {
	if requested || spec.Destination == backup.Directory {
		return nil
	}
	return s.uplinkPause()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// notePause records why a due round waits, so that every server gives the pause as the cause of overdue backups.
func (s *Service) notePause(ctx context.Context, record *scheduleRecord) {
	why := command.ProblemOf(remedy.Wrap(errPaused, "have the main link repaired, or run `atoll backup now` for one backup over the backup link"))
	if record.Waiting != nil && *record.Waiting == *why {
		return
	}
	record.Waiting = why
	if err := store(ctx, s.cfg.KV, scheduleKey, record); err != nil {
		record.Waiting = nil // so that the next step stores it again
	}
}
