package ha

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
)

// Archives keeps downloaded archives in the database, behind each replica's directory.
type Archives struct{ sites *sites.Store }

// NewArchives returns the archives in store.
func NewArchives(store *sites.Store) Archives { return Archives{store} }

// Get implements archive.Behind.
func (a Archives) Get(ctx context.Context, name string) ([]byte, error) {
	data, err := a.sites.File(ctx, "archives/"+name)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	}
	return data, err
}

// Put implements archive.Behind.
func (a Archives) Put(ctx context.Context, name string, data []byte) error {
	return a.sites.PutFile(ctx, "archives/"+name, data)
}

// Names lists the archives.
func (a Archives) Names(ctx context.Context) ([]string, error) {
	names, err := a.sites.FileNames(ctx, "archives/")
	for i := range names {
		names[i] = strings.TrimPrefix(names[i], "archives/")
	}
	return names, err
}

// Delete removes an archive, if it exists.
func (a Archives) Delete(ctx context.Context, name string) error {
	return a.sites.DeleteFile(ctx, "archives/"+name)
}

// Blobs keeps bundles in the database, behind each replica's directory.
type Blobs struct {
	sites *sites.Store

	mu    sync.Mutex
	known map[wire.Digest]bool // already in the database
}

// NewBlobs returns the bundles in store.
func NewBlobs(store *sites.Store) *Blobs { return &Blobs{sites: store} }

const blobTimeout = time.Minute

func blobName(d wire.Digest) string { return "blobs/" + d.Hex() }

// Get implements content.Behind.
func (b *Blobs) Get(d wire.Digest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), blobTimeout)
	defer cancel()
	data, err := b.sites.File(ctx, blobName(d))
	if errors.Is(err, sites.ErrNotFound) {
		return nil, content.ErrNotFound
	}
	return data, err
}

// Put implements content.Behind.
func (b *Blobs) Put(d wire.Digest, data []byte) error {
	b.mu.Lock()
	stored := b.known[d]
	b.mu.Unlock()
	if stored {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), blobTimeout)
	defer cancel()
	if err := b.sites.PutFile(ctx, blobName(d), data); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.known == nil || len(b.known) > 10_000 {
		b.known = map[wire.Digest]bool{}
	}
	b.known[d] = true
	return nil
}

// Delete implements content.Behind.
func (b *Blobs) Delete(d wire.Digest) error {
	b.mu.Lock()
	delete(b.known, d)
	b.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), blobTimeout)
	defer cancel()
	return b.sites.DeleteFile(ctx, blobName(d))
}

// ClearCache forgets which bundles are in the database. A new leader calls it, because its predecessor may have
// deleted some.
func (b *Blobs) ClearCache() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.known = nil
}
