// Package claimfiles reads a site's backups with the owner's key, without the site: from the hub, or from a copy of what
// the hub stores. The key and the decrypted data stay on this machine.
package claimfiles

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

// Backups are the repositories of one site that a key opens, the most recently written first.
type Backups struct {
	site         string
	repositories []*repository.Repository
}

// Open reads only the tickets.
func Open(ctx context.Context, from backup.Destination, site string, identities []age.Identity) (*Backups, error) {
	objects, err := from.List(ctx, "")
	if err != nil {
		return nil, fmt.Errorf("list the backups of %s: %w", site, err)
	}
	b := &Backups{site: site}
	refusal := remedy.Wrap(fmt.Errorf("there are no backups of %s", site),
		"check the name; for the hub's own backup, or the site's bucket or share, give its directory or address to --from")
	for _, s := range slices.Backward(backup.Summarize(objects)) {
		if s.Backups == 0 {
			continue
		}
		sealed, err := repository.SealedTicket(ctx, from, s.ID)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		switch ticket, err := backup.OpenTicket(sealed, identities); {
		case err != nil:
			refusal = err
		case ticket.Site != site || ticket.Key.ID() != s.ID:
			refusal = fmt.Errorf("repository %s holds the backups of %q, and not those of %s", s.ID, ticket.Site, site)
		default:
			b.repositories = append(b.repositories, repository.Open(from, ticket.Key, ""))
		}
	}
	if len(b.repositories) == 0 {
		return nil, refusal
	}
	return b, nil
}

// List returns all backups, the newest first.
func (b *Backups) List(ctx context.Context) (backups []command.Backup, err error) {
	for _, repo := range b.repositories {
		err = errors.Join(err, repo.Walk(ctx, func(one repository.Backup, unreadable error) bool {
			backups = append(backups, one.Describe(unreadable))
			return true
		}))
	}
	return backups, err
}

// Claim is one claim in one backup.
type Claim struct {
	Backup string
	repository.Content
	repo *repository.Repository
}

// Find returns a claim from the named backup, or without a name from the newest that has it.
func (b *Backups) Find(ctx context.Context, name, namespace, claim string) (Claim, error) {
	for _, repo := range b.repositories {
		found, content, err := repo.Find(ctx, name, repository.VolumeStream(namespace, claim))
		if !errors.Is(err, backup.ErrNoBackup) {
			return Claim{found, content, repo}, err
		}
	}
	return Claim{}, remedy.Wrap(fmt.Errorf("%w of claim %s/%s", backup.ErrNoBackup, namespace, claim),
		"`atoll fleet site backups list %s`, with the same --key and --from, shows what the backups hold", b.site)
}

// WriteImage downloads and verifies the claim's file system into a new file. After an error there is no file.
func (c Claim) WriteImage(ctx context.Context, path string) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return remedy.Wrap(err, "name a file that does not exist yet")
	}
	if err = file.Truncate(c.SizeBytes); err == nil {
		err = c.repo.Restore(ctx, c.Content, file)
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
