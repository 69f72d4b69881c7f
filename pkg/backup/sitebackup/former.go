package sitebackup

import (
	"context"
	"errors"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

// repositories returns the site's own repository, followed by those that rekeys have closed, the newest first.
// The site only reads the closed ones.
func (s *Service) repositories(ctx context.Context) ([]*openRepository, error) {
	own, err := s.ownRepository(ctx)
	if err != nil {
		return nil, err
	}
	former, err := s.cfg.FormerKeys()
	all := []*openRepository{own}
	for _, identity := range former {
		ticket := own.ticket
		ticket.Key = backup.DeriveKey(identity)
		dest, err := s.connect(ctx, ticket.Location)
		if err != nil {
			return nil, err
		}
		all = append(all, &openRepository{repository.Open(backup.Retrying{Destination: dest}, ticket.Key, ""), ticket})
	}
	return all, err
}

// repositoryWith returns the newest repository that has the named backup or claim, and otherwise the site's own.
func (s *Service) repositoryWith(ctx context.Context, ref reference) (*openRepository, error) {
	all, err := s.repositories(ctx)
	if err != nil {
		return nil, err
	} else if len(all) == 1 {
		return all[0], nil
	}
	for _, repo := range all {
		if ref.backup != "" {
			_, err = repo.Read(ctx, ref.backup)
		} else {
			_, _, err = findClaim(ctx, repo, ref)
		}
		if !errors.Is(err, backup.ErrNoBackup) { // the caller meets any other error again, and reports it
			return repo, nil
		}
	}
	return all[0], nil
}

func (s *Service) list(ctx context.Context) (backups []command.Backup, err error) {
	all, err := s.repositories(ctx)
	for _, repo := range all {
		err = errors.Join(err, repo.Walk(ctx, func(b repository.Backup, unreadable error) bool {
			backups = append(backups, b.Describe(unreadable))
			return true
		}))
	}
	return backups, err
}

// loadSchedule forgets the backups before a rekey, so that the new, empty repository gets its first one at once.
func (s *Service) loadSchedule(ctx context.Context) (scheduleRecord, error) {
	record, err := load[scheduleRecord](ctx, s.cfg.KV, scheduleKey, false)
	if err != nil {
		return record, err
	}
	former, err := s.cfg.FormerKeys()
	if len(former) > record.Rekeys { // a server that has just joined may not have the keys yet
		record = scheduleRecord{Rekeys: len(former)}
	}
	return record, err
}
