package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Restorer lays a snapshot down so that the next start of a server begins from it (Pending).
type Restorer struct {
	DataDir    string
	Identities []age.Identity
	Signers    []Signer // one of which must have made it; none: anybody
	Replace    bool     // what is in the way is moved aside, not an error
	// Check tells whether the datastore's part is sound; it may not change it.
	Check     func(ctx context.Context, saved string) error
	Marks     []File             // further files to lay down
	Now       func() time.Time   // nil: time.Now
	Progress  func(step string)  // nil: nobody asks
	FailPoint func(label string) // nil outside tests
}

// Pending is where Restore leaves what the datastore is to be made from, below the data folder. The server that finds it there makes
// its datastore from it, as who it is by then, in place of any other; and then removes it. A crash between just does it again.
const Pending = "server/restore/datastore.snapshot"

// Folders in the data folder.
const (
	restoring = ".restoring" // what is in it was not finished
	replaced  = ".replaced"  // what was in the way, until it has a name for people
)

// Result of a restore.
type Result struct {
	Header Header
	Signer Signer
	Aside  string // the folder that holds what was in the way; empty when nothing was
}

// Restore does it. Before the very last step nothing in the data folder has changed but a folder that the next attempt removes. What was replaced is
// never removed.
// Errors: those of Open, ErrRunning.
func (r Restorer) Restore(ctx context.Context, file string) (Result, error) {
	res, err := r.restore(ctx, file)
	if err != nil {
		return res, fmt.Errorf("restore %s: %w", filepath.Base(file), err)
	}
	return res, nil
}

func (r Restorer) restore(ctx context.Context, file string) (res Result, err error) {
	from, err := os.Open(file)
	if err != nil {
		return res, remedy.Wrap(err, "name a file made by `atoll snapshot save`")
	}
	defer from.Close()
	target := filepath.Join(r.DataDir, "server")
	if _, err := os.Lstat(target); err == nil && !r.Replace {
		return res, remedy.Wrap(fmt.Errorf("%s exists", target), "restore on a blank node, or add --replace, which moves it aside")
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return res, err
	}
	if err := os.MkdirAll(r.DataDir, 0o700); err != nil {
		return res, err
	}
	unlock, err := r.lock()
	if err != nil {
		return res, err
	}
	defer unlock()
	if _, err := os.Lstat(filepath.Join(r.DataDir, replaced)); err == nil { // an earlier attempt ended just before it was through
		if _, err := r.moveAside(); err != nil {
			return res, err
		}
	}
	work := filepath.Join(r.DataDir, restoring)
	if err := os.RemoveAll(work); err != nil {
		return res, fmt.Errorf("remove what an earlier attempt left: %w", err)
	}
	defer os.RemoveAll(work)

	r.step("checking and decrypting")
	h, signer, saved, err := Open(ctx, from, r.Identities, r.Signers, work)
	res.Header, res.Signer = h, signer
	if err != nil {
		return res, err
	}
	r.at("restore:opened")
	r.step("checking the datastore")
	if err := r.Check(ctx, saved); err != nil {
		return res, fmt.Errorf("the datastore in it: %w", err)
	}
	if err := r.lay(work, saved); err != nil {
		return res, err
	}
	if err := syncTree(filepath.Join(work, "server")); err != nil {
		return res, fmt.Errorf("write to disk: %w", err)
	}
	r.at("restore:laid")
	return res, r.swap(&res, filepath.Join(work, "server"), target)
}

func (r Restorer) lay(work, saved string) error {
	pending := filepath.Join(work, filepath.FromSlash(Pending))
	if err := os.MkdirAll(filepath.Dir(pending), 0o700); err != nil {
		return err
	}
	if err := os.Rename(saved, pending); err != nil {
		return err
	}
	for _, f := range r.Marks {
		if err := os.WriteFile(filepath.Join(work, filepath.FromSlash(f.Path)), f.Data, f.Mode); err != nil {
			return err
		}
	}
	return nil
}

// swap puts the new folder in its place. Where there is one, both are exchanged in one step: at no instant is there none, which
// would make a server begin as a new site.
func (r Restorer) swap(res *Result, from, target string) error {
	_, err := os.Lstat(target)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := os.Rename(from, target); err != nil {
			return err
		}
	case err != nil:
		return err
	default:
		other := filepath.Join(r.DataDir, replaced)
		if err := os.Rename(from, other); err != nil {
			return err
		}
		if err := unix.Renameat2(unix.AT_FDCWD, other, unix.AT_FDCWD, target, unix.RENAME_EXCHANGE); err != nil {
			_ = os.RemoveAll(other)
			return remedy.Wrap(fmt.Errorf("exchange %s: %w", target, err), "move that directory away yourself, and restore again")
		}
		r.at("restore:swapped")
		if res.Aside, err = r.moveAside(); err != nil {
			return err
		}
	}
	return atomicfile.SyncDir(r.DataDir)
}

// moveAside gives what was replaced a name that nobody has.
func (r Restorer) moveAside() (string, error) {
	now := time.Now
	if r.Now != nil {
		now = r.Now
	}
	name := filepath.Join(r.DataDir, "server.before-restore-"+now().UTC().Format(stamp))
	aside := name
	for n := 2; ; n++ {
		if _, err := os.Lstat(aside); err != nil {
			break
		}
		aside = fmt.Sprintf("%s-%d", name, n)
	}
	if err := os.Rename(filepath.Join(r.DataDir, replaced), aside); err != nil {
		return "", fmt.Errorf("move aside what was there: %w", err)
	}
	return aside, atomicfile.SyncDir(r.DataDir)
}

// lock keeps two restores apart.
func (r Restorer) lock() (func(), error) {
	f, err := os.OpenFile(filepath.Join(r.DataDir, restoring+".lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		return nil, remedy.Wrap(fmt.Errorf("%w: another restore is under way", ErrRunning), "wait for it")
	}
	return func() { _ = os.Remove(f.Name()); _ = f.Close() }, nil
}

func (r Restorer) at(label string) {
	if r.FailPoint != nil {
		r.FailPoint(label)
	}
}

func (r Restorer) step(text string) {
	if r.Progress != nil {
		r.Progress(text)
	}
}

// syncTree makes everything below dir durable.
func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || (!d.IsDir() && !d.Type().IsRegular()) {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}
