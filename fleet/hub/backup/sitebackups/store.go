// Package sitebackups keeps the volume backups of sites at the hub. The hub holds no key to them, and knows of their
// format only the names of objects and the inventories, by which it checks that a backup is complete.
//
// An object is stored as backups/SITE/REPOSITORY/OBJECT, in a directory or in a bucket. An upload is spooled to disk,
// so thousands of slow uplinks cost no memory, and an object appears whole or not at all.
package sitebackups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// DefaultQuotaBytes is what one site may store unless the hub sets another quota.
	DefaultQuotaBytes = 50 << 30
	// reserveBytes of the disk are left to the hub's databases.
	reserveBytes = 1 << 30
	root         = "backups/"
)

// Config is what a Store needs.
type Config struct {
	// Dir holds the directory backups, and uploads in progress.
	Dir string
	// Bucket, if set, holds the objects instead of Dir.
	Bucket objects.Store
	// Unavailable, if set, is the answer to every request.
	Unavailable error
	QuotaBytes  int64 // for each site
	// MayRead reports whether a restore or failover lets one site read another's backups.
	MayRead   func(ctx context.Context, reader, site string) (bool, error)
	FreeBytes func(dir string) (int64, error) // nil asks the kernel
	Log       *slog.Logger
}

// Store serves the backups of all sites.
type Store struct {
	cfg     Config
	objects objects.Store
	spool   string
	tidy    sync.Once

	mu       sync.Mutex
	accounts map[string]*account
}

// account is what a site stores. Every listing counts it anew, and a backup begins with a listing, so the figures also
// hold after the site was connected to another replica.
type account struct {
	turn           chan struct{} // held by whoever changes or counts the site's objects
	counted        bool
	bytes, objects int64
}

// New opens nothing.
func New(cfg Config) *Store {
	s := &Store{cfg: cfg, objects: cfg.Bucket, spool: filepath.Join(cfg.Dir, root, ".incoming"), accounts: map[string]*account{}}
	if s.objects == nil {
		s.objects = objects.Dir(cfg.Dir)
	}
	if s.cfg.FreeBytes == nil {
		s.cfg.FreeBytes = freeBytes
	}
	return s
}

func freeBytes(dir string) (int64, error) {
	var fs unix.Statfs_t
	err := unix.Statfs(dir, &fs)
	return int64(fs.Bavail) * int64(fs.Bsize), err //nolint:unconvert // the types differ between architectures
}

func key(site, name string) string { return root + site + "/" + name }

func (s *Store) withAccount(ctx context.Context, site string, use func(*account) error) error {
	s.mu.Lock()
	a := s.accounts[site]
	if a == nil {
		a = &account{turn: make(chan struct{}, 1)}
		s.accounts[site] = a
	}
	s.mu.Unlock()
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
		return use(a)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// count walks a site's objects, and returns those with a prefix.
func (s *Store) count(ctx context.Context, site, prefix string, a *account) ([]backup.Object, error) {
	found := []backup.Object{}
	a.counted, a.bytes, a.objects = false, 0, 0
	err := s.objects.Walk(ctx, key(site, ""), func(o objects.Info) error {
		a.bytes, a.objects = a.bytes+o.Size, a.objects+1
		if name := strings.TrimPrefix(o.Key, key(site, "")); backup.ValidName(name) && strings.HasPrefix(name, prefix) {
			found = append(found, backup.Object{Name: name, SizeBytes: o.Size})
		}
		return nil
	})
	a.counted = err == nil
	return found, err
}

func (s *Store) list(ctx context.Context, site, prefix string) (objects []backup.Object, err error) {
	err = s.withAccount(ctx, site, func(a *account) (err error) {
		objects, err = s.count(ctx, site, prefix, a)
		return err
	})
	return objects, err
}

var (
	errFull   = errors.New("no space for backups")
	errUpload = errors.New("the upload is incomplete")
)

// put takes one upload of a site at a time, so that a site can neither overrun its quota nor fill the spool.
func (s *Store) put(ctx context.Context, site, name string, body io.Reader, sizeBytes int64) error {
	return s.withAccount(ctx, site, func(a *account) error {
		if !a.counted {
			if _, err := s.count(ctx, site, "-", a); err != nil {
				return err
			}
		}
		if err := s.admit(a, name, sizeBytes); err != nil {
			return err
		}
		file, err := os.CreateTemp(s.spool, "")
		if err != nil {
			return err
		}
		defer func() { _, _ = file.Close(), os.Remove(file.Name()) }() // Put may have moved the file
		if _, err := io.CopyN(file, body, sizeBytes); err != nil {
			if _, onDisk := errors.AsType[*os.PathError](err); onDisk {
				return err
			}
			return fmt.Errorf("%w: %w", errUpload, err)
		}
		a.bytes, a.objects = a.bytes+sizeBytes, a.objects+1 // too much if the object is replaced, until the next listing
		return s.objects.Put(ctx, key(site, name), file)
	})
}

func (s *Store) admit(a *account, name string, sizeBytes int64) error {
	quota := s.cfg.QuotaBytes
	if !backup.IsPack(name) { // so that a site at its quota can still record the volumes that did fit
		quota += backup.MaxObjectBytes
	}
	if a.bytes+sizeBytes > quota || a.objects >= backup.MaxObjects {
		return remedy.Wrap(fmt.Errorf("%w: the site stores %s in %d objects, and its quota is %s",
			errFull, prose.Bytes(a.bytes), a.objects, prose.Bytes(s.cfg.QuotaBytes)),
			"raise the hub's --backup-quota, keep fewer backups (spec.backups.keep), or delete old repositories with `atoll fleet site backups delete`")
	}
	if err := os.MkdirAll(s.spool, 0o700); err != nil {
		return err
	}
	s.tidy.Do(s.removeLeftovers)
	free, err := s.cfg.FreeBytes(s.spool)
	if err == nil && free-sizeBytes < reserveBytes {
		return remedy.Wrap(fmt.Errorf("%w: the hub's disk has only %s left", errFull, prose.Bytes(free)),
			"free space on the hub, or move the backups to a larger disk with --backup-dir")
	}
	return err
}

// removeLeftovers spares recent files, which may be uploads to another replica that shares the directory.
func (s *Store) removeLeftovers() {
	entries, _ := os.ReadDir(s.spool) // the upload that follows reports an unusable directory
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > time.Hour {
			_ = os.Remove(filepath.Join(s.spool, entry.Name()))
		}
	}
}

func (s *Store) remove(ctx context.Context, site, name string) error {
	return s.withAccount(ctx, site, func(a *account) error {
		a.counted = false
		return s.objects.Remove(ctx, key(site, name))
	})
}

// Repositories describes what a site stores.
func (s *Store) Repositories(ctx context.Context, site string) ([]backup.Summary, error) {
	objects, err := s.list(ctx, site, "")
	return backup.Summarize(objects), err
}

// DeleteRepository removes the manifests before the packs, so that an interruption leaves no incomplete backup listed.
// It reports whether the repository existed.
func (s *Store) DeleteRepository(ctx context.Context, site, id string) (bool, error) {
	objects, err := s.list(ctx, site, id+"/")
	for _, packs := range []bool{false, true} {
		for _, o := range objects {
			if err == nil && backup.IsPack(o.Name) == packs {
				err = s.remove(ctx, site, o.Name)
			}
		}
	}
	return len(objects) > 0, err
}

// DeleteSite removes all repositories of a site.
func (s *Store) DeleteSite(ctx context.Context, site string) error {
	repositories, err := s.Repositories(ctx, site)
	for _, r := range repositories {
		if err == nil {
			_, err = s.DeleteRepository(ctx, site, r.ID)
		}
	}
	return err
}
