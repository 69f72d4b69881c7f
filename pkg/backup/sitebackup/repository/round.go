package repository

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
)

// Round is one attempt at a backup: Save for each stream, then Commit, then Prune. It may be abandoned at any point.
// It is not safe for concurrent use.
type Round struct {
	repo       *Repository
	objects    map[string]int64 // the destination's listing, kept up to date
	backups    []dated          // the readable ones, oldest first
	previous   Backup
	referenced map[string]bool // packs that a backup needs
	unreadable error           // of a manifest; then nobody knows which packs are unused
}

// Begin lists the repository and reads its manifests.
func (r *Repository) Begin(ctx context.Context) (*Round, error) {
	objects, err := r.list(ctx, "")
	if err != nil {
		return nil, err
	}
	r.cache.retain(objects)
	round := &Round{repo: r, objects: objects}
	return round, round.load(ctx)
}

// load holds one manifest in memory at a time.
func (r *Round) load(ctx context.Context) error {
	r.backups, r.previous, r.referenced, r.unreadable = nil, Backup{}, map[string]bool{}, nil
	for _, name := range backup.Names(r.objects) {
		b, err := r.repo.readCached(ctx, name)
		if unreadable(err) {
			r.unreadable = remedy.Instead(fmt.Errorf("the space of expired backups is not freed: %w", err),
				"upgrade atoll if a newer version has written %s, or else delete that object at the destination", r.repo.prefix+backup.ManifestPrefix+name)
			continue
		} else if err != nil {
			return err
		}
		r.note(b)
	}
	return nil
}

func (r *Round) note(b Backup) {
	r.backups, r.previous = append(r.backups, dated{b.Name, b.Time}), b
	for _, c := range b.Contents() {
		prefix := r.repo.packObject(c.Stream, "")
		for _, pack := range c.Packs {
			r.referenced[prefix+pack] = true
		}
	}
}

// Previous returns the newest readable backup. Its name is empty if there is none.
func (r *Round) Previous() Backup { return r.previous }

// Intact reports whether the destination lists every pack of some content.
func (r *Round) Intact(c Content) bool {
	return !slices.ContainsFunc(c.Packs, func(pack string) bool {
		object := r.repo.packObject(c.Stream, pack)
		_, bad := r.repo.bad.Load(object)
		return bad || r.objects[object] == 0
	})
}

func (r *Round) put(ctx context.Context, name string, data []byte) error {
	if err := r.repo.dest.Put(ctx, r.repo.prefix+name, data); err != nil {
		return fmt.Errorf("upload: %w", err)
	}
	r.objects[name] = int64(len(data))
	return nil
}

func (r *Round) delete(ctx context.Context, name string) error {
	if err := r.repo.dest.Delete(ctx, r.repo.prefix+name); err != nil {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	delete(r.objects, name)
	return nil
}

// deletePack leaves a pack that a backup needs, or may need.
func (r *Round) deletePack(ctx context.Context, name string) error {
	if r.referenced[name] || r.unreadable != nil {
		return nil
	}
	return r.delete(ctx, name)
}

// PutTicket stores the sealed ticket, without which the owner's key opens nothing, unless the destination has it.
func (r *Round) PutTicket(ctx context.Context, sealed []byte) error {
	stored, err := SealedTicket(ctx, r.repo.dest, r.repo.key.ID())
	if bytes.Equal(stored, sealed) || (err != nil && !errors.Is(err, fs.ErrNotExist)) {
		return err
	}
	return r.put(ctx, ticketName, sealed)
}

// Commit makes a backup of saved or carried-over contents, and returns it with its name.
func (r *Round) Commit(ctx context.Context, b Backup) (Backup, error) {
	known := backup.Names(r.objects)
	// Another writer prunes after its commit, and may have deleted this round's packs as leftovers.
	if now, err := r.repo.Names(ctx); err != nil {
		return Backup{}, err
	} else if !slices.Equal(now, known) {
		return Backup{}, remedy.Wrap(errors.New("the backups at the destination have changed during this backup"),
			"if a site was restored from this site's snapshot and both run, give one of them another destination")
	}
	number := int64(1)
	if len(known) > 0 {
		number += backup.Number(known[len(known)-1])
	}
	b.Time = b.Time.UTC().Truncate(time.Second)
	b.Name = fmt.Sprintf("%d-%s", number, b.Time.Format(backup.TimeInName))
	if backup.Number(b.Name) == 0 {
		return Backup{}, fmt.Errorf("%s is not a valid name for a backup", b.Name)
	}
	body, err := b.encode()
	if err != nil {
		return Backup{}, err
	}
	object := r.repo.key.seal(backup.ManifestPrefix+b.Name, nil, body)
	if err := r.putInventory(ctx, b, len(object)); err != nil {
		return Backup{}, err
	}
	if err := r.put(ctx, backup.ManifestPrefix+b.Name, object); err != nil {
		return Backup{}, err
	}
	r.repo.cache.put(backup.ManifestPrefix+b.Name, object)
	r.note(b)
	return b, nil
}

// Prune deletes the backups that the retention does not keep, except the pinned ones, and then the packs that no backup
// needs. What interrupted attempts have uploaded of the streams stays, for the next attempt.
func (r *Round) Prune(ctx context.Context, keep Retention, pinned, streams []string) error {
	for _, name := range keep.expired(r.backups) {
		if !slices.Contains(pinned, name) {
			if err := r.delete(ctx, backup.ManifestPrefix+name); err != nil {
				return err
			}
		}
	}
	if err := r.pruneInventories(ctx); err != nil {
		return err
	}
	if err := r.load(ctx); err != nil {
		return err
	}
	resumable := map[string]bool{}
	for _, stream := range streams {
		for _, pack := range r.interrupted(stream) {
			resumable[r.repo.packObject(stream, pack)] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.objects)) {
		if strings.HasPrefix(name, backup.PackPrefix) && !resumable[name] {
			if err := r.deletePack(ctx, name); err != nil {
				return err
			}
		}
	}
	return r.unreadable
}
