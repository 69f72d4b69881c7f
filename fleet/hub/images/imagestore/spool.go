package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// Images leave a tenth of the file system free, within these bounds. The hub's databases share that file system, and
// must go on working when images have filled the rest. The datastore stops taking writes below 64 MiB, and resumes
// at 128 MiB.
const (
	minReserve = 256 << 20
	maxReserve = 2 << 30
)

func (s *Store) spoolDir() string { return filepath.Join(s.cfg.Dir, "uploads") }

// spoolFile is content on its way into the backend. Writes respect the size limit and the disk's reserve.
type spoolFile struct{ file *os.File }

func (s *Store) createSpool() (spoolFile, error) {
	if err := objects.MakeDirs(s.spoolDir()); err != nil {
		return spoolFile{}, noSpace(err)
	}
	file, err := os.CreateTemp(s.spoolDir(), "spool-")
	return spoolFile{file}, noSpace(err)
}

// spool stores what fill writes under a key, whole or not at all.
func (s *Store) spool(ctx context.Context, key string, fill func(spoolFile) error) error {
	f, err := s.createSpool()
	if err != nil {
		return err
	}
	defer f.discard()
	if err := fill(f); err != nil {
		return noSpace(err)
	}
	return noSpace(s.backend.Put(ctx, key, f.file))
}

func (f spoolFile) Write(p []byte) (int, error) {
	size, err := f.size()
	if err != nil {
		return 0, err
	}
	if err := f.fits(size, int64(len(p))); err != nil {
		return 0, err
	}
	n, err := f.file.Write(p)
	return n, noSpace(err)
}

func (f spoolFile) size() (int64, error) {
	info, err := f.file.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// fits checks that a file of some size may grow by more bytes.
func (f spoolFile) fits(size, more int64) error {
	if more > MaxBlobBytes-size {
		return remedy.Wrap(fmt.Errorf("the layer is %w: the limit is %d GiB", ErrTooLarge, MaxBlobBytes>>30), "split the content into several layers")
	}
	free, reserve, err := diskSpace(filepath.Dir(f.file.Name()))
	if err != nil {
		return err
	}
	if more > free-reserve {
		return errNoSpace(fmt.Errorf("%s are free, and %s are reserved for the hub's databases", prose.Bytes(free), prose.Bytes(reserve)))
	}
	return nil
}

func diskSpace(dir string) (free, reserve int64, err error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return 0, 0, fmt.Errorf("measure the free space in %s: %w", dir, err)
	}
	block := uint64(stat.Bsize)
	return int64(stat.Bavail * block), int64(min(max(stat.Blocks*block/10, minReserve), maxReserve)), nil
}

// discard removes the file unless the backend has moved it. RemoveAbandoned takes a file that cannot be removed now.
func (f spoolFile) discard() {
	_ = os.Remove(f.file.Name())
	_ = f.file.Close()
}

// Scratch is a temporary file for work on large content, such as an unpacked layer. Writes append, and fail with
// ErrNoSpace before they use the disk's reserve. The file has no name, so a crash leaves nothing behind.
type Scratch interface {
	io.WriteCloser
	io.ReaderAt
}

// Scratch returns an empty temporary file on this replica's disk.
func (s *Store) Scratch() (Scratch, error) {
	f, err := s.createSpool()
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.file.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (f spoolFile) ReadAt(p []byte, offset int64) (int, error) { return f.file.ReadAt(p, offset) }
func (f spoolFile) Close() error                               { return f.file.Close() }

func noSpace(err error) error {
	if !errors.Is(err, ErrNoSpace) && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) {
		return errNoSpace(err)
	}
	return err
}

func errNoSpace(cause error) error {
	return remedy.Wrap(fmt.Errorf("%w: %w", ErrNoSpace, cause), "enlarge the disk of the hub's data directory, or delete tags that are no longer needed")
}
