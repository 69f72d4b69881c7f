// Package repository reads and writes volume backups: incremental by blocks of 4 KiB, compressed, encrypted and
// authenticated. internal/contract/backup/DESIGN.md specifies the format and says what an interruption leaves behind.
//
// A Repository lives at a Destination, which sees only names and ciphertext. A Round adds one Backup and expires old
// ones. One site writes to a repository; any holder of its Ticket can read it.
package repository

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// Repository is the backups that one key opens at a destination. Any number of readers may use it at once, and one Round.
type Repository struct {
	dest   backup.Destination
	key    sealer
	prefix string
	cache  cache

	packBytes atomic.Int64 // the size at which a pack is closed; see adaptPackSize
	bad       sync.Map     // names of packs that a reader has found damaged
}

// Open returns the repository of a key without contacting the destination. cacheDir is for this repository alone; if
// it is empty, the cache is in memory and takes up to 0.4 % of the volumes' data.
func Open(dest backup.Destination, key backup.Key, cacheDir string) *Repository {
	r := &Repository{dest: dest, key: sealer{key}, prefix: key.ID() + "/", cache: cache{dir: cacheDir}}
	r.packBytes.Store(firstPackBytes)
	return r
}

// list returns the sizes of the objects with a prefix, by their names within the repository.
func (r *Repository) list(ctx context.Context, prefix string) (map[string]int64, error) {
	objects, err := r.dest.List(ctx, r.prefix+prefix)
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	sizes := map[string]int64{}
	for _, o := range objects {
		if name, ok := strings.CutPrefix(o.Name, r.prefix); ok && backup.ValidName(o.Name) {
			sizes[name] = o.SizeBytes
		}
	}
	return sizes, nil
}

func (r *Repository) get(ctx context.Context, name string, limit int64) ([]byte, error) {
	data, err := r.dest.Get(ctx, r.prefix+name, limit)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, backup.Damaged(name, "is missing")
	} else if err != nil {
		return nil, fmt.Errorf("download %s: %w", name, err)
	}
	return data, nil
}

// unreadable reports an error that lies in the object, and not in the way to the destination.
func unreadable(err error) bool {
	return errors.Is(err, backup.ErrDamaged) || errors.Is(err, versioned.ErrNewer)
}

// Names lists the backups, oldest first, without reading them.
func (r *Repository) Names(ctx context.Context) ([]string, error) {
	objects, err := r.list(ctx, backup.ManifestPrefix)
	return backup.Names(objects), err
}

// Read returns one backup's manifest from the destination. Errors: ErrNoBackup, ErrDamaged.
func (r *Repository) Read(ctx context.Context, name string) (Backup, error) {
	var object []byte
	err := fs.ErrNotExist
	if backup.Number(name) > 0 {
		object, err = r.dest.Get(ctx, r.prefix+backup.ManifestPrefix+name, backup.MaxObjectBytes)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return Backup{}, remedy.Wrap(fmt.Errorf("%w: %q", backup.ErrNoBackup, name), "`atoll backup list` shows the names")
	} else if err != nil {
		return Backup{}, fmt.Errorf("download backup %s: %w", name, err)
	}
	b, err := r.openBackup(name, object)
	if err == nil {
		r.cache.put(backup.ManifestPrefix+name, object)
	}
	return b, err
}

func (r *Repository) openBackup(name string, object []byte) (Backup, error) {
	_, body, err := r.key.open(backup.ManifestPrefix+name, object)
	if err != nil {
		return Backup{}, err
	}
	return decodeBackup(name, body)
}

func (r *Repository) readCached(ctx context.Context, name string) (Backup, error) {
	if b, err := r.openBackup(name, r.cache.get(backup.ManifestPrefix+name)); err == nil {
		return b, nil
	}
	return r.Read(ctx, name)
}

// Walk calls visit for each backup, newest first, until visit returns false. A backup that cannot be read comes with
// only its name, and with the reason.
func (r *Repository) Walk(ctx context.Context, visit func(Backup, error) bool) error {
	names, err := r.Names(ctx)
	for _, name := range slices.Backward(names) {
		b, err := r.readCached(ctx, name)
		if errors.Is(err, backup.ErrNoBackup) { // it has just expired
			continue
		} else if err != nil && !unreadable(err) {
			return err
		}
		if b.Name = name; !visit(b, err) {
			break
		}
	}
	return err
}

// Find returns a claim's content from the named backup, or without a name from the newest backup that has it. It does
// not pass over a damaged backup. Errors: ErrNoBackup, ErrDamaged.
func (r *Repository) Find(ctx context.Context, name, stream string) (backupName string, c Content, err error) {
	var found *Content
	var unreadable error
	if name != "" {
		var b Backup
		b, err = r.Read(ctx, name)
		found = b.Content(stream)
	} else {
		err = r.Walk(ctx, func(b Backup, err error) bool {
			name, found, unreadable = b.Name, b.Content(stream), err
			return found == nil && err == nil
		})
	}
	if err = errors.Join(err, unreadable); err != nil {
		return name, c, err
	} else if found == nil {
		return name, c, remedy.Wrap(fmt.Errorf("%w of claim %s", backup.ErrNoBackup, Content{Stream: stream}.Part().Name),
			"`atoll backup list` shows what the backups hold")
	}
	return name, *found, nil
}

// Newest returns the newest backup that was not made after notAfter, which may be zero. It fails at a damaged backup
// and does not silently take an older one, unless the damaged one is named for a time after notAfter.
// Errors: ErrNoBackup, ErrDamaged.
func (r *Repository) Newest(ctx context.Context, notAfter time.Time) (Backup, error) {
	names, err := r.Names(ctx)
	if err != nil {
		return Backup{}, err
	}
	for _, name := range slices.Backward(names) {
		if notAfter.IsZero() || !backup.TimeOf(name).After(notAfter) {
			return r.readCached(ctx, name)
		}
	}
	if len(names) > 0 {
		return Backup{}, fmt.Errorf("%w: the oldest is from %s", backup.ErrNoBackup, backup.TimeOf(names[0]).Format(time.RFC3339))
	}
	return Backup{}, fmt.Errorf("%w: the repository is empty", backup.ErrNoBackup)
}

// SealedTicket downloads the ticket of the repository with this ID, for OpenTicket.
func SealedTicket(ctx context.Context, dest backup.Destination, id string) ([]byte, error) {
	sealed, err := dest.Get(ctx, id+"/"+ticketName, backup.MaxTicketBytes)
	if err != nil {
		return nil, fmt.Errorf("download the ticket of repository %s: %w", id, err)
	}
	return sealed, nil
}
