package selfbackup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// The layout of a destination.
const (
	stateKey      = "state.json"
	archivesDir   = "hub/"
	archiveSuffix = ".backup"
	copiesDir     = "site-backups/"
	goneDir       = "site-backups-gone/"
	spoolDir      = ".incoming"

	format         versioned.Format = 1
	maxRecordBytes                  = 128 << 20
)

// Location is a directory, or https://ENDPOINT/BUCKET/PREFIX with the bucket's settings.
type Location struct{ Address, Region, CredentialsFile string }

// IsBucket also holds for a malformed address such as s3://bucket, which must not become a directory.
func (l Location) IsBucket() bool { return strings.Contains(l.Address, "://") }

// open sends and creates nothing. A bucket has no spool yet.
func (l Location) open(purpose objects.Purpose) (store, error) {
	if l.IsBucket() {
		bucket, err := purpose.OpenBucket(l.Address, l.Region, l.CredentialsFile)
		return store{Store: bucket}, err
	}
	if l.Region != "" || l.CredentialsFile != "" {
		return store{}, remedy.Wrap(fmt.Errorf("%s is a directory, but has a region or credentials", purpose.Flag),
			"write a bucket as https://ENDPOINT/BUCKET/PREFIX")
	}
	dir, err := filepath.Abs(l.Address)
	return store{Store: objects.Dir(dir), dir: dir, spool: filepath.Join(dir, spoolDir)}, err
}

// store adds to an objects.Store the means to write an object from a stream.
type store struct {
	objects.Store
	dir   string // empty for a bucket
	spool string
	// room, if set, is asked before each write to the spool.
	room func() error
}

// write stores an object whole or not at all.
func (s store) write(ctx context.Context, key string, fill func(io.Writer) error) error {
	file, err := os.CreateTemp(s.spool, "")
	if err != nil {
		return err
	}
	defer func() { _, _ = file.Close(), os.Remove(file.Name()) }() // Put may have moved the file
	err = fill(writerFunc(func(p []byte) (int, error) {
		err := ctx.Err()
		if err == nil && s.room != nil {
			err = s.room()
		}
		if err != nil {
			return 0, err
		}
		return file.Write(p)
	}))
	if err != nil {
		return err
	}
	return s.Put(ctx, key, file)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// errVanished is returned for an object that was deleted after it was listed.
var errVanished = errors.New("the object was deleted during the copy")

// copyFrom copies one object. Errors: errVanished.
func (s store) copyFrom(ctx context.Context, from objects.Store, fromKey, key string) error {
	blob, err := from.Open(ctx, fromKey)
	if errors.Is(err, fs.ErrNotExist) {
		return errVanished
	} else if err != nil {
		return err
	}
	defer func() { _ = blob.Close() }() // only read
	return s.write(ctx, key, func(w io.Writer) error {
		_, err := io.CopyN(w, blob, blob.Size())
		return err
	})
}

var errMalformed = errors.New("is malformed")

// load leaves record as it is if the key does not exist. Errors: errMalformed, versioned.ErrNewer.
func (s store) load(ctx context.Context, key string, record any) error {
	blob, err := s.Open(ctx, key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = blob.Close() }() // only read
	data, err := io.ReadAll(io.LimitReader(blob, maxRecordBytes))
	if err != nil {
		return err
	}
	if err := format.Check(key, data); err != nil {
		return err
	}
	if json.Unmarshal(data, record) != nil {
		return remedy.Wrap(fmt.Errorf("%s %w", key, errMalformed), "delete that object at the destination")
	}
	return nil
}

func (s store) save(ctx context.Context, key string, record any) error {
	data, err := format.Marshal(record)
	if err != nil {
		return err
	}
	return s.write(ctx, key, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// state is the record under stateKey.
type state struct {
	// Hub identifies the hub that writes here. A restored hub has the same ID.
	Hub   string    `json:"hub"`
	Since time.Time `json:"since"`
	// SiteBackups is the time of the newest archive after which all of the sites' backups were copied.
	SiteBackups time.Time `json:"siteBackups,omitzero"`
}

// archive is one file of package backup.
type archive struct {
	time      time.Time
	sizeBytes int64
}

func (a archive) name() string { return a.time.UTC().Format(backup.TimeInName) }
func (a archive) key() string  { return archivesDir + a.name() + archiveSuffix }

// archives lists the oldest first. Files with other names are not atoll's, and are left alone.
func (s store) archives(ctx context.Context) (all []archive, err error) {
	err = s.Walk(ctx, archivesDir, func(o objects.Info) error {
		at, err := time.Parse(backup.TimeInName, strings.TrimSuffix(strings.TrimPrefix(o.Key, archivesDir), archiveSuffix))
		if a := (archive{at, o.Size}); err == nil && a.key() == o.Key {
			all = append(all, a)
		}
		return nil
	})
	slices.SortFunc(all, func(a, b archive) int { return a.time.Compare(b.time) })
	return all, err
}
