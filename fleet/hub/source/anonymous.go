package source

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/fleet/render/fetch"
)

// These bound the disk space that an untrusted branch takes with archives that the hub does not have yet.
const (
	maxNewArchives     = 8
	maxNewArchiveBytes = 64 << 20 // unpacked
)

// Anonymous fetches for one plan of an untrusted branch: without credentials, into a scratch directory. It is not safe
// for concurrent use.
type Anonymous struct {
	Remotes *fetch.Fetcher

	dir      string
	stored   Fetched
	archives *archive.Fetcher
	asked    map[string]bool // checksums of new archives
}

// Anonymous returns fetchers that the caller must close. Backups skip their directory, and the collector of unused
// content removes it after a crash.
func (s *Sources) Anonymous() (*Anonymous, error) {
	if err := os.MkdirAll(s.cfg.ArchiveDir, 0o700); err != nil {
		return nil, fmt.Errorf("create a scratch directory: %w", err)
	}
	dir, err := os.MkdirTemp(s.cfg.ArchiveDir, ".fetch-")
	if err != nil {
		return nil, fmt.Errorf("create a scratch directory: %w", err)
	}
	a := &Anonymous{Remotes: s.remotes.Anonymous(dir), dir: dir, stored: Fetched{Dir: s.cfg.ArchiveDir}, asked: map[string]bool{}}
	a.archives = archive.New(dir, a.Remotes.Client(), archive.Limits{Unpacked: maxNewArchiveBytes})
	a.archives.SetRunner(s.cfg.Unpack)
	a.archives.SetBehind(fetch.ReadOnly(s.cfg.SharedArchives))
	return a, nil
}

// Archive is archive.Fetcher.Fetch.
func (a *Anonymous) Archive(ctx context.Context, url, checksum string) (fs.FS, error) {
	if name := strings.TrimPrefix(checksum, "sha256:"); IsArchive(name) && fetchedName.MatchString(name) {
		if _, err := os.Stat(a.stored.path(name)); err == nil {
			return os.DirFS(a.stored.path(name)), nil
		}
	}
	if !a.asked[checksum] && len(a.asked) == maxNewArchives {
		return nil, fmt.Errorf("a plan downloads at most %d new archives", maxNewArchives)
	}
	a.asked[checksum] = true
	files, err := a.archives.FetchAtTimes(ctx, url, checksum)
	if err != nil {
		return nil, fmt.Errorf("without the hub's credentials: %w", err)
	}
	return files, nil
}

// Close removes all downloads.
func (a *Anonymous) Close() error { return os.RemoveAll(a.dir) }
