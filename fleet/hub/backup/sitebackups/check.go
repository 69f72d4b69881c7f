package sitebackups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/contract/backup"
)

const (
	checkAttempts = 4
	// maxOlderBackups bounds the search for a complete backup behind a damaged one.
	maxOlderBackups = 100
)

// Backend returns the store that holds the backups, and their directory in it. The store is nil if the hub takes none.
func (s *Store) Backend() (store objects.Store, dir string) {
	if s.cfg.Unavailable != nil {
		return nil, root
	}
	return s.objects, root
}

// Check compares the backup that a restore would take with its inventory: the newest of a repository that is not after
// before. An empty repository is the most recently written one, and a zero time is no limit. A complete backup costs
// one listing and one small download.
//
// Check takes no lock, because an upload holds the site's for as long as the uplink needs, and another replica would
// not see the lock. A listing is no snapshot, so it can show a manifest without a pack that was just uploaded or is
// just being pruned. But a site uploads a manifest after its packs and deletes it before them, so only real damage
// shows in two listings in a row.
func (s *Store) Check(ctx context.Context, site, repository string, before time.Time) (hubapi.BackupCheck, error) {
	var last hubapi.BackupCheck
	for range checkAttempts {
		now, err := s.checkOnce(ctx, site, repository, before)
		if err != nil || now.State != hubapi.BackupDamaged || (now.Backup == last.Backup && now.Detail == last.Detail) {
			return now, err
		}
		last = now
	}
	return hubapi.BackupCheck{}, errors.New("the objects keep changing")
}

func (s *Store) checkOnce(ctx context.Context, site, repository string, before time.Time) (hubapi.BackupCheck, error) {
	repository, sizes, err := s.sizes(ctx, site, repository)
	names := slices.DeleteFunc(backup.Names(sizes), func(name string) bool { return !before.IsZero() && backup.TimeOf(name).After(before) })
	if err != nil || len(names) == 0 {
		return hubapi.BackupCheck{Site: site, State: hubapi.BackupNone, Detail: "the hub stores no backup of the site"}, err
	}
	slices.Reverse(names)
	check, err := s.checkBackup(ctx, site, repository, names[0], sizes)
	if err != nil || check.State != hubapi.BackupDamaged {
		check.Usable = check.Taken
		return check, err
	}
	for _, name := range names[1:min(len(names), 1+maxOlderBackups)] {
		older, err := s.checkBackup(ctx, site, repository, name, sizes)
		if err != nil {
			return check, err
		}
		if older.State == hubapi.BackupComplete { // an unchecked one most likely shares the damaged pack
			check.Usable = older.Taken
			break
		}
	}
	return check, nil
}

// sizes lists one repository, by default the most recently written one, and returns its ID.
func (s *Store) sizes(ctx context.Context, site, repository string) (string, map[string]int64, error) {
	all, dir := map[string]map[string]int64{}, key(site, "")
	var manifests []backup.Object
	err := s.objects.Walk(ctx, dir, func(o objects.Info) error {
		path := strings.TrimPrefix(o.Key, dir)
		id, name, _ := strings.Cut(path, "/")
		if all[id] == nil {
			all[id] = map[string]int64{}
		}
		all[id][name] = o.Size
		if strings.HasPrefix(name, backup.ManifestPrefix) && backup.ValidName(path) {
			manifests = append(manifests, backup.Object{Name: path})
		}
		return nil
	})
	if written := backup.Summarize(manifests); repository == "" && len(written) > 0 {
		repository = written[len(written)-1].ID
	}
	return repository, all[repository], err
}

func (s *Store) checkBackup(ctx context.Context, site, repository, name string, sizes map[string]int64) (hubapi.BackupCheck, error) {
	check := hubapi.BackupCheck{State: hubapi.BackupUnchecked, Detail: "the backup has no inventory; older versions of atoll write none"}
	switch inventory, err := s.read(ctx, key(site, repository+"/"+inventoryPrefix+name)); {
	case err == nil:
		check = compare(inventory, sizes)
	case !errors.Is(err, fs.ErrNotExist):
		return check, fmt.Errorf("read the inventory of backup %s: %w", name, err)
	}
	check.Site, check.Backup, check.Taken = site, repository+"/"+name, backup.TimeOf(name)
	return check, ctx.Err()
}

func (s *Store) read(ctx context.Context, key string) ([]byte, error) {
	blob, err := s.objects.Open(ctx, key)
	if err != nil {
		return nil, err
	}
	defer func() { _ = blob.Close() }() // only read
	data := make([]byte, min(blob.Size(), backup.MaxObjectBytes))
	_, err = io.ReadFull(blob, data)
	return data, err
}
