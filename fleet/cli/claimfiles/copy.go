package claimfiles

import (
	"context"
	"errors"
	"io"
	"strings"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/contract/backup"
)

var errReadOnly = errors.New("the backups are only read")

// In finds a site's backups in a store: the destination of the hub's scheduled backups, the hub's own directory or
// bucket, or the site's bucket or share. If there are none, the result is empty.
func In(ctx context.Context, store objects.Store, site string) (backup.Destination, error) {
	for _, dir := range []string{"site-backups/" + site + "/", backup.Subdirectory + "/" + site + "/"} {
		d := directory{store, dir}
		if found, err := d.List(ctx, ""); len(found) > 0 || err != nil {
			return d, err
		}
	}
	return directory{store, backup.Subdirectory + "/"}, nil
}

// directory is a backup.Destination that can only be read.
type directory struct {
	store objects.Store
	dir   string
}

func (directory) Put(context.Context, string, []byte) error { return errReadOnly }
func (directory) Delete(context.Context, string) error      { return errReadOnly }

func (d directory) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	blob, err := d.store.Open(ctx, d.dir+name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = blob.Close() }() // only read
	data := make([]byte, min(limit, blob.Size()))
	_, err = io.ReadFull(blob, data)
	return data, err
}

func (d directory) List(ctx context.Context, prefix string) (found []backup.Object, err error) {
	err = d.store.Walk(ctx, d.dir, func(o objects.Info) error {
		if name := strings.TrimPrefix(o.Key, d.dir); backup.ValidName(name) && strings.HasPrefix(name, prefix) {
			found = append(found, backup.Object{Name: name, SizeBytes: o.Size})
		}
		return nil
	})
	return found, err
}
