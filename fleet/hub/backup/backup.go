// Package backup saves a whole hub in one file and gives it back: objects, sites, repositories, bundles, archives, images, authorities and keys.
//
// The file is a tar archive, compressed (zstd) and, when recipients are named, encrypted (age). It begins with manifest.json and ends with
// sums.json, which lists every file with its size and SHA-256; a file without a complete and correct list is refused.
//
// A running hub is saved without stopping it. The databases come first, each as a consistent copy of its own, then the repositories with
// their refs before their objects, then the bundles. Objects of Git and bundles only ever come in addition, so whatever the databases and refs
// name is in what is read after them; and what the hub finds at its start to be newer in a repository than in its database, it releases again.
//
// A hub with --datastore keeps objects and sites in Postgres, which has a backup of its own; then the file has the rest: authorities and keys, without
// which the database is of no use, repositories and bundles. The database is saved first, for the same reason as above.
//
// Restore unpacks into a folder beside the target, checks everything, and moves it into place with one rename. What runs on sites goes on:
// they know the hub by its authority and keys, which are restored. Sites that enrolled after the backup are not known and must enrol again.
package backup

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	_ "modernc.org/sqlite" // driver "sqlite"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
)

// Manifest is what a backup says about itself.
type Manifest struct {
	Version int       `json:"version"`
	Program string    `json:"program"`
	Created time.Time `json:"created"`
	Running bool      `json:"running"` // the hub was running when it was saved
	// Database tells that objects and sites are not in the backup, but in the database of the hub.
	Database bool `json:"database,omitempty"`
	// WithoutImages is set if the hub's images were skipped, or are known to be in a bucket.
	WithoutImages bool `json:"withoutImages,omitempty"`
	// SiteBackupsElsewhere is set if the hub is known to keep the sites' backups outside its data directory.
	SiteBackupsElsewhere bool `json:"siteBackupsElsewhere,omitempty"`
}

const (
	formatVersion = 1
	manifestName  = "manifest.json"
	sumsName      = "sums.json"
	// objectsName is the copy of a running hub's datastore.
	objectsName = "datastore.snapshot"
	sitesName   = "sites.db"
)

// sum is one line of sums.json.
type sum struct {
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// Options of a backup.
type Options struct {
	Program    string // version of atoll
	Recipients []age.Recipient
	Now        time.Time
	// SkipImages leaves out the images in the data directory. Images in a bucket are never in a backup.
	SkipImages bool
	// Database and SiteBackupsElsewhere are what a running hub knows of itself; see Manifest. Without Database, the
	// files in the data directory decide.
	Database, SiteBackupsElsewhere bool
	// WorkDir takes the copies of the databases. Empty: the data directory.
	WorkDir string
}

// Save writes a backup of the hub in dir, running or not.
func Save(ctx context.Context, dir string, w io.Writer, o Options) error {
	if _, err := os.Stat(filepath.Join(dir, "server")); err != nil {
		return remedy.Wrap(fmt.Errorf("%s is no data folder of a hub: %w", dir, err), "name it with --data-dir")
	}
	unlock, running, err := takeFolder(dir)
	if err != nil {
		return err
	}
	defer unlock()
	if len(o.Recipients) == 0 {
		return save(ctx, dir, w, o, running)
	}
	sealed, err := age.Encrypt(w, o.Recipients...)
	if err != nil {
		return fmt.Errorf("encrypt the backup: %w", err)
	}
	if err := save(ctx, dir, sealed, o, running); err != nil {
		return err
	}
	return sealed.Close()
}

// takeFolder takes the folder of a hub that does not run, and tells whether one does.
func takeFolder(dir string) (unlock func(), running bool, err error) {
	lock, err := os.OpenFile(filepath.Join(dir, ".lock"), os.O_CREATE|os.O_RDWR|syscall.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, false, remedy.Wrap(fmt.Errorf("look whether the hub runs: %w", err), "run this as the user of the hub")
	}
	err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err != nil && !errors.Is(err, syscall.EWOULDBLOCK) {
		_ = lock.Close()
		return nil, false, err
	}
	return func() { _ = lock.Close() }, err != nil, nil
}

func save(ctx context.Context, dir string, w io.Writer, o Options, running bool) (err error) {
	z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedDefault), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, z.Close()) }()
	a := &archive{tar: tar.NewWriter(z), sums: map[string]sum{}, now: o.Now}
	elsewhere, err := UsesDatabase(dir)
	if err != nil {
		return err
	}
	elsewhere = elsewhere || o.Database
	manifest, err := json.MarshalIndent(Manifest{formatVersion, o.Program, o.Now.UTC(), running, elsewhere, o.SkipImages, o.SiteBackupsElsewhere}, "", "  ")
	if err != nil {
		return err
	}
	if err := a.bytes(manifestName, manifest); err != nil {
		return err
	}
	work, err := os.MkdirTemp(cmp.Or(o.WorkDir, dir), ".backup-")
	if err != nil {
		return remedy.Wrap(fmt.Errorf("make a folder for copies: %w", err), "free some space in %s", dir)
	}
	defer os.RemoveAll(work)
	if !elsewhere {
		if err := a.databases(ctx, dir, work, running); err != nil {
			return err
		}
	}
	for _, step := range [][]string{{"server", "agent", "site-ca", "signing"}, {"audit-policy.yaml", "audit-fleet.log"}} {
		for _, name := range step {
			if err := a.tree(dir, name, nil); err != nil {
				return err
			}
		}
	}
	if err := a.repositories(dir); err != nil {
		return err
	}
	if err := a.tree(dir, "blobs", nil); err != nil {
		return err
	}
	// Nobody may answer at their addresses any more. What is still being fetched has a name that begins with a dot.
	if err := a.tree(dir, "archives", func(name string) bool { return strings.HasPrefix(name, "archives/.") }); err != nil {
		return err
	}
	if !o.SkipImages {
		if err := a.images(dir); err != nil {
			return err
		}
	}
	sums, err := json.Marshal(a.sums)
	if err != nil {
		return err
	}
	if err := a.bytes(sumsName, sums); err != nil {
		return err
	}
	return a.tar.Close()
}

// UsesDatabase tells whether the hub of a data folder keeps objects and sites in a database, which --datastore names: the folder has neither then.
func UsesDatabase(dir string) (bool, error) {
	if _, err := os.Stat(filepath.Join(dir, sitesName)); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	objects, err := os.ReadDir(filepath.Join(dir, "datastore"))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return len(objects) == 0, err
}

// archive writes files and remembers their sums.
type archive struct {
	tar  *tar.Writer
	sums map[string]sum
	now  time.Time
}

func (a *archive) bytes(name string, data []byte) error {
	if err := a.tar.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data)), ModTime: a.now}); err != nil {
		return err
	}
	_, err := a.tar.Write(data)
	digest := sha256.Sum256(data)
	a.sums[name] = sum{int64(len(data)), hex.EncodeToString(digest[:])}
	return err
}

func (a *archive) file(path, name string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := a.tar.WriteHeader(&tar.Header{Name: name, Mode: int64(info.Mode().Perm()), Size: info.Size(), ModTime: info.ModTime()}); err != nil {
		return err
	}
	hash := sha256.New()
	// A log may grow meanwhile: what belongs to the backup is what was there.
	n, err := io.Copy(io.MultiWriter(a.tar, hash), io.LimitReader(f, info.Size()))
	if err != nil {
		return fmt.Errorf("save %s: %w", name, err)
	}
	a.sums[name] = sum{n, hex.EncodeToString(hash.Sum(nil))}
	return nil
}

// tree saves what is below dir/name, or the file of that name; what is not there is passed over, and so is what goes meanwhile.
func (a *archive) tree(dir, name string, skip func(name string) bool) error {
	return filepath.WalkDir(filepath.Join(dir, name), func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		inside, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		if !d.Type().IsRegular() || a.sums[inside].SHA256 != "" || (skip != nil && skip(inside)) {
			return nil
		}
		if err := a.file(path, inside); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}

// databases saves objects, and then sites, whose database counts the releases: a push in between may leave a number that no release has, and not two
// releases for one number.
func (a *archive) databases(ctx context.Context, dir, work string, running bool) error {
	if running {
		objects := filepath.Join(work, objectsName)
		if err := copyObjects(ctx, filepath.Join(dir, "datastore.sock"), objects); err != nil {
			return err
		}
		if err := a.file(objects, objectsName); err != nil {
			return err
		}
	} else if err := a.tree(dir, "datastore", nil); err != nil {
		return err
	}
	copied := filepath.Join(work, sitesName)
	if err := copySQLite(ctx, filepath.Join(dir, sitesName), copied); err != nil {
		return err
	}
	return a.file(copied, sitesName)
}

// copySQLite makes a consistent copy of a database that may be in use.
func copySQLite(ctx context.Context, from, to string) error {
	if _, err := os.Stat(from); err != nil {
		return remedy.Wrap(fmt.Errorf("save the sites: %w", err), "the folder has lost this file: restore the hub from an earlier backup")
	}
	db, err := sql.Open("sqlite", "file:"+from+"?_pragma=busy_timeout(30000)&_pragma=temp_store(MEMORY)")
	if err != nil {
		return err
	}
	defer db.Close()
	if _, err := db.ExecContext(ctx, `VACUUM INTO ?`, to); err != nil {
		return fmt.Errorf("save the sites: %w", err)
	}
	return nil
}

// copyObjects asks the running datastore for a copy.
func copyObjects(ctx context.Context, socket, to string) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + socket}, DialTimeout: 10 * time.Second, Logger: zap.NewNop()})
	if err != nil {
		return fmt.Errorf("save the objects: %w", err)
	}
	defer client.Close()
	from, err := client.Snapshot(ctx)
	if err != nil {
		return fmt.Errorf("save the objects: %w", err)
	}
	defer from.Close()
	f, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	if err = errors.Join(err, f.Close()); err == nil {
		err = datastore.CheckSnapshot(ctx, to)
	}
	if err != nil {
		return fmt.Errorf("save the objects: %w", err)
	}
	return nil
}

// repositories saves refs before objects.
func (a *archive) repositories(dir string) error {
	refs := func(name string) bool {
		parts := strings.Split(name, string(filepath.Separator))
		return len(parts) > 2 && (parts[2] == "packed-refs" || parts[2] == "HEAD" || parts[2] == "refs" || parts[2] == "config")
	}
	if err := a.tree(dir, "git", func(name string) bool { return !refs(name) }); err != nil {
		return err
	}
	return a.tree(dir, "git", func(name string) bool { return strings.Contains(name, "quarantine") || strings.Contains(name, ".tmp") })
}

// images saves tags before content: a push writes them in the opposite order, and content outlives its tag by hours.
// Unfinished uploads and deltas are left out.
func (a *archive) images(dir string) error {
	for _, name := range []string{"format.json", "repositories", "cache", "blobs"} {
		if err := a.tree(dir, filepath.Join("images", name), nil); err != nil {
			return err
		}
	}
	total := int64(0)
	for _, one := range a.sums {
		total += one.Size
	}
	if total > mostBytes-mostManifest {
		return remedy.Wrap(errors.New("with its images the backup exceeds 1 TiB, and could not be restored"), "add --skip-images, or --hub-backup-skip images for a schedule, and copy the directory images by other means")
	}
	return nil
}

// names are the first parts of what a backup may hold.
var names = []string{manifestName, sumsName, objectsName, sitesName, "datastore", "server", "agent", "site-ca", "signing", "audit-policy.yaml", "audit-fleet.log", "git", "blobs", "archives", "images"}

// cleanName checks the name of an entry: below one of the known parts and nowhere else.
func cleanName(name string) error {
	first, _, _ := strings.Cut(name, "/")
	if !fs.ValidPath(name) || !slices.Contains(names, first) {
		return fmt.Errorf("the name %q does not belong into a backup", name)
	}
	return nil
}
