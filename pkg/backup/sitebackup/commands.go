package sitebackup

import (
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
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// noLeader is told by its text, which is all that crosses the wire.
	noLeader = "the site has no leader, or its leader has changed"
	// leaderTries, half a second apart, outlast an election.
	leaderTries = 20
)

func errNoLeader() error {
	return remedy.Wrap(errors.New(noLeader), "check `atoll status`, and repeat the command")
}

// Do runs a request on the leader, and again on its successor if that does no harm. The work of a backup may itself
// be what moves the lead.
func (s *Service) Do(ctx context.Context, r command.Request) (command.Response, error) {
	repeatable := r.Operation != command.Restore && r.Operation != command.Choose
	for try := 1; ; try++ {
		response, err := s.doAtLeader(ctx, r)
		again := repeatable && err != nil && strings.HasPrefix(err.Error(), noLeader) && try < leaderTries
		if !again || !retry.Sleep(ctx, time.Second/2) {
			return response, err
		}
	}
}

func (s *Service) doAtLeader(ctx context.Context, r command.Request) (command.Response, error) {
	if s.cfg.Leads() {
		return s.doHere(ctx, r)
	}
	leader, err := s.cfg.Servers.URL(ctx, "")
	if err != nil {
		return command.Response{}, errNoLeader()
	}
	response, err := command.Send(ctx, s.cfg.Servers.Client(), leader, r)
	if errors.Is(err, command.ErrUnreachable) {
		err = fmt.Errorf("%w: %s", errNoLeader(), err.Error())
	}
	return response, err
}

func (s *Service) doHere(ctx context.Context, r command.Request) (command.Response, error) {
	switch {
	case !s.cfg.Leads():
		return command.Response{}, errNoLeader()
	case r.Operation == command.Now:
		return s.backUp(ctx)
	case r.Operation == command.Choose:
		return command.Response{}, s.choose(ctx, r.Use)
	case r.Operation == command.Open:
		contents, err := s.open(ctx, r)
		return command.Response{Contents: &contents}, err
	case r.Operation == command.List:
		backups, err := s.list(ctx)
		return command.Response{Backups: backups}, err
	case slices.Contains([]string{command.Replace, command.Undo, command.Discard, command.Restores}, r.Operation):
		replacements, err := s.replacementCommand(ctx, r)
		return command.Response{Replacements: replacements}, err
	}
	repo, err := s.repositoryWith(ctx, reference{backup: r.Backup, namespace: r.Namespace, claim: r.Claim})
	if err != nil {
		return command.Response{}, err
	}
	var backups []command.Backup
	switch r.Operation {
	case command.Verify:
		backups, err = verify(ctx, repo, r.Backup)
	case command.Restore:
		backups, err = s.restoreClaim(ctx, repo, r)
	default:
		err = remedy.Wrap(fmt.Errorf("the leader does not know the operation %q", r.Operation), "bring all servers to this version of atoll")
	}
	return command.Response{Backups: backups}, err
}

// backUp waits for a round in progress, since only a round that begins after the request has what was written before it.
func (s *Service) backUp(ctx context.Context) (command.Response, error) {
	done := make(chan roundResult, 1)
	for queued := false; !queued; {
		select {
		case s.requests <- done:
			queued = true
		case <-time.After(pollEvery):
			if !s.cfg.Leads() {
				return command.Response{}, errNoLeader()
			}
		case <-ctx.Done():
			return command.Response{}, ctx.Err()
		}
	}
	select {
	case result := <-done:
		if result.backup.Name == "" {
			return command.Response{}, result.err
		}
		return command.Response{Backups: []command.Backup{result.backup.Describe(nil)}}, result.err
	case <-ctx.Done():
		return command.Response{}, ctx.Err()
	}
}

// verify reports damage in the result, and not as an error.
func verify(ctx context.Context, repo *openRepository, name string) ([]command.Backup, error) {
	if name == "" {
		names, err := repo.Names(ctx)
		if err != nil {
			return nil, err
		} else if len(names) == 0 {
			return nil, remedy.Wrap(errors.New("the site has no backup yet"), "run `atoll backup now`")
		}
		name = names[len(names)-1]
	}
	b, err := repo.Read(ctx, name)
	if err != nil && !errors.Is(err, backup.ErrDamaged) {
		return nil, err
	}
	b.Name = name
	result := b.Describe(err)
	for i, c := range b.Contents() {
		if err := repo.Verify(ctx, c); errors.Is(err, backup.ErrDamaged) {
			result.Parts[i].Problem = err.Error()
		} else if err != nil {
			return nil, err
		}
	}
	return []command.Backup{result}, nil
}

// restoreClaim creates a claim, which the leader fills whatever happens to the command.
func (s *Service) restoreClaim(ctx context.Context, repo *openRepository, r command.Request) ([]command.Backup, error) {
	if r.To == "" {
		return nil, remedy.Wrap(errors.New("this command is older than the site's leader"), "run it on a server that has been upgraded")
	}
	ref, content, err := findClaim(ctx, repo, reference{backup: r.Backup, namespace: r.Namespace, claim: r.Claim})
	if err != nil {
		return nil, err
	}
	key, err := s.key(ctx) // not the repository's, which a rekey may have replaced
	if err != nil {
		return nil, err
	}
	if r.Class, err = s.cfg.Claims.ClassFor(ctx, r.Namespace, r.Claim, r.Class); err == nil {
		err = s.cfg.Claims.Create(ctx, r.Namespace, r.To, r.Class, content.SizeBytes, annotations(key, ref, content.SizeBytes))
	}
	if err != nil {
		return nil, err
	}
	return []command.Backup{{Name: ref.backup, Time: backup.TimeOf(ref.backup), Parts: []command.Part{content.Part()}}}, nil
}

// BackUpNow implements api.Backups.
func (s *Service) BackUpNow(ctx context.Context) error {
	_, err := s.Do(ctx, command.Request{Operation: command.Now})
	return err
}

// Open implements api.Backups.
func (s *Service) Open(ctx context.Context, name string, ticket []byte, notAfter time.Time) (api.BackupContents, error) {
	response, err := s.Do(ctx, command.Request{Operation: command.Open, Name: name, Ticket: ticket, NotAfter: notAfter})
	if err != nil || response.Contents == nil {
		return api.BackupContents{}, err
	}
	return *response.Contents, nil
}

func (s *Service) open(ctx context.Context, r command.Request) (contents api.BackupContents, err error) {
	if r.Name == "" {
		return contents, errors.New("a repository is opened under a name")
	}
	repo, err := s.foreignRepository(ctx, r.Ticket)
	if err != nil {
		return contents, err
	}
	b, err := repo.Newest(ctx, r.NotAfter)
	if err != nil {
		return contents, fmt.Errorf("read the backups of %s: %w", repo.ticket.Site, err)
	}
	if b.Attachment != nil {
		if contents.Attachment, err = repo.ReadAll(ctx, *b.Attachment, maxAttachmentBytes); err != nil {
			return api.BackupContents{}, err
		}
		contents.Attached = b.Attachment.Taken
	}
	key, err := s.key(ctx)
	if err != nil {
		return api.BackupContents{}, err
	}
	for _, v := range b.Volumes {
		contents.Volumes = append(contents.Volumes, api.VolumeBackup{
			Namespace: v.Namespace, Claim: v.Claim, SizeBytes: v.SizeBytes, Taken: v.Taken,
			Annotations: annotations(key, reference{r.Name, b.Name, v.Namespace, v.Claim}, v.SizeBytes),
		})
	}
	ctx, cancel := context.WithTimeout(ctx, kvTimeout)
	defer cancel()
	return contents, s.cfg.KV.Put(ctx, openedPrefix+r.Name, r.Ticket)
}

// Close implements api.Backups.
func (s *Service) Close(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, kvTimeout)
	defer cancel()
	return s.cfg.KV.Delete(ctx, openedPrefix+name)
}
