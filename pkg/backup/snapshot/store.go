package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/host/fstab"
)

// Store is a place that keeps snapshots: a folder, another server of the site, a bucket.
type Store interface {
	List(ctx context.Context) ([]Info, error)                    // oldest first
	Put(ctx context.Context, name string, from io.Reader) error  // whole or not at all
	Get(ctx context.Context, name string) (io.ReadCloser, error) // ErrNone
	Delete(ctx context.Context, name string) error               // gone already is fine
}

// Folder is a Store on disk. Only files with names that NewName makes are touched.
type Folder struct {
	Dir string
	// Share says that it belongs to somebody else, such as a mounted share: it is never made. Where it is missing the share is not mounted, and copies
	// would come to lie on this machine's own disk.
	Share bool
}

const partial = ".partial-" // begins the name of a file that is not whole

// List implements Store. A folder that does not exist holds nothing.
func (f Folder) List(context.Context) ([]Info, error) {
	if err := f.mounted(); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(f.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var out []Info
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), Extension)
		if !ok {
			continue
		}
		series, at, ok := parseName(name)
		info, err := e.Info()
		if !ok || err != nil || !info.Mode().IsRegular() {
			continue
		}
		out = append(out, Info{Name: name, Series: series, Created: at, Bytes: info.Size()})
	}
	sortInfos(out)
	return out, nil
}

func sortInfos(infos []Info) {
	slices.SortFunc(infos, func(a, b Info) int { return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.Name, b.Name)) })
}

func (f Folder) path(name string) (string, error) {
	if _, _, ok := parseName(name); !ok {
		return "", remedy.Wrap(fmt.Errorf("%w: %q", ErrNone, name), "`atoll snapshot list` shows the names")
	}
	return filepath.Join(f.Dir, name+Extension), nil
}

// Put implements Store. What is not a whole snapshot is refused.
func (f Folder) Put(ctx context.Context, name string, from io.Reader) (err error) {
	target, err := f.path(name)
	if err != nil {
		return err
	}
	return f.create(target, func(w io.Writer) error {
		check, feed := io.Pipe()
		checked := make(chan error, 1)
		go func() {
			h, _, err := Check(check)
			if err == nil && h.Name != name {
				err = fmt.Errorf("%w: it is %q", ErrDamaged, h.Name)
			}
			_ = check.CloseWithError(errors.Join(err, io.ErrClosedPipe)) // more input would be an error
			checked <- err
		}()
		_, err := io.Copy(io.MultiWriter(w, feed), &interruptible{ctx, from})
		_ = feed.CloseWithError(io.EOF)
		if bad := <-checked; bad != nil {
			return bad
		}
		return err
	})
}

// create writes a file beside its name, syncs it and renames it.
func (f Folder) create(target string, fill func(io.Writer) error) (err error) {
	if err := f.mounted(); err != nil {
		return err
	}
	if err := os.MkdirAll(f.Dir, 0o700); err != nil {
		return fmt.Errorf("make the directory for snapshots: %w", err)
	}
	out, err := os.CreateTemp(f.Dir, partial+"*")
	if err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	defer func() {
		if err != nil {
			_ = out.Close()
			_ = os.Remove(out.Name())
		}
	}()
	if err := fill(out); err != nil {
		return err
	}
	if err := errors.Join(out.Sync(), out.Close()); err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	if err := os.Rename(out.Name(), target); err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	return atomicfile.SyncDir(f.Dir)
}

// mounted returns an error where a share should be and is not.
func (f Folder) mounted() error {
	if !f.Share {
		return nil
	}
	if _, err := os.Stat(f.Dir); err != nil {
		return remedy.Wrap(err, "mount what belongs there, or make the directory")
	}
	mounts, err := fstab.Read()
	if err != nil {
		return err
	}
	if point := mounts.Missing(f.Dir); point != "" {
		return remedy.Wrap(fmt.Errorf("%s is not mounted, and %s would be on this machine's own disk", point, f.Dir), "mount it: `mount %s`", point)
	}
	return nil
}

// SignerOf tells who says to have signed a snapshot.
func (f Folder) SignerOf(ctx context.Context, name string) (Signer, error) {
	r, err := f.Get(ctx, name)
	if err != nil {
		return "", err
	}
	defer r.Close()
	file, ok := r.(io.ReadSeeker)
	if !ok {
		return "", errors.ErrUnsupported
	}
	if _, err := file.Seek(-sealSize, io.SeekEnd); err != nil {
		return "", fmt.Errorf("%w: it is cut off", ErrDamaged)
	}
	end, err := io.ReadAll(file)
	if err != nil {
		return "", err
	}
	return claimed(end)
}

// Get implements Store.
func (f Folder) Get(_ context.Context, name string) (io.ReadCloser, error) {
	path, err := f.path(name)
	if err != nil {
		return nil, err
	}
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, remedy.Wrap(fmt.Errorf("%w: %s", ErrNone, name), "`atoll snapshot list` shows the names")
	}
	return file, err
}

// Delete implements Store.
func (f Folder) Delete(_ context.Context, name string) error {
	path, err := f.path(name)
	if err != nil {
		return err
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete snapshot %s: %w", name, err)
	}
	return nil
}

// Clean removes what a power cut has left behind.
func (f Folder) Clean() error {
	left, err := filepath.Glob(filepath.Join(f.Dir, partial+"*"))
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range left {
		errs = append(errs, os.RemoveAll(name))
	}
	return errors.Join(errs...)
}

// Surplus lists what is to go so that of each series keep stay: the newest, by a clock that shows now. Those of the future go before all
// others. If the clock was ahead when they were made, they would outlive every later one; if it is behind now, what is made now would be
// the first to go, and be made again. keep below 1 removes nothing.
func Surplus(infos []Info, keep int, now time.Time) []Info {
	infos = slices.Clone(infos)
	sortInfos(infos)
	slices.SortStableFunc(infos, func(a, b Info) int {
		switch x, y := a.ahead(now), b.ahead(now); {
		case x == y:
			return 0
		case x:
			return -1
		}
		return 1
	})
	count := map[string]int{}
	var out []Info
	for _, i := range slices.Backward(infos) {
		if count[i.Series]++; keep > 0 && count[i.Series] > keep {
			out = append(out, i)
		}
	}
	slices.Reverse(out)
	return out
}
