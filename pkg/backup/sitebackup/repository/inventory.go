package repository

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/contract/backup"
)

// An inventory names the objects of one backup in clear text, so that a destination without the key can tell whether
// it still has them. No restore reads it. The reader is in fleet/hub/backup/sitebackups.
const (
	inventoryPrefix = "inventory-"
	inventoryHeader = "atoll-inventory 1\n"
)

// putInventory comes before the manifest, so that no backup is ever listed without its inventory.
func (r *Round) putInventory(ctx context.Context, b Backup, manifestBytes int) error {
	text := fmt.Appendf([]byte(inventoryHeader), "%s%s %d\n", backup.ManifestPrefix, b.Name, manifestBytes)
	for _, c := range b.Contents() {
		for _, pack := range c.Packs {
			object := r.repo.packObject(c.Stream, pack)
			size, err := r.repo.soundSize(ctx, object)
			if err != nil {
				return err
			}
			text = fmt.Appendf(text, "%s %d\n", object, size)
		}
	}
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	if _, err := z.Write(text); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	return r.put(ctx, inventoryPrefix+b.Name, out.Bytes())
}

// soundSize returns the size that a pack must have, or 0 if the pack is known to be damaged. The destination's listing
// would not do: content that is carried over from the previous backup may have been truncated since.
func (r *Repository) soundSize(ctx context.Context, object string) (int64, error) {
	if _, bad := r.bad.Load(object); bad {
		return 0, nil
	}
	_, size, err := r.readIndex(ctx, object)
	if unreadable(err) {
		return 0, nil
	}
	return size, err
}

// pruneInventories deletes those of expired backups and of interrupted commits.
func (r *Round) pruneInventories(ctx context.Context) error {
	for _, object := range slices.Sorted(maps.Keys(r.objects)) {
		name, isInventory := strings.CutPrefix(object, inventoryPrefix)
		if _, committed := r.objects[backup.ManifestPrefix+name]; isInventory && !committed {
			if err := r.delete(ctx, object); err != nil {
				return err
			}
		}
	}
	return nil
}
