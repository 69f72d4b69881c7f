package fetch

import (
	"context"
	"strings"

	"github.com/atollhq/atoll/fleet/render/lockfile"
)

// wanted is one pin of a lock.
type wanted struct {
	chart *lockfile.Chart
	file  *lockfile.File
	git   *lockfile.Git
	// address is that of the file or the Git repository, as the reference spells it.
	address string
}

// Proxy returns a Fetcher for Pinned sessions that holds nothing but a function of f, and so can be sent to a worker
// process without f's credentials.
func (f *Fetcher) Proxy() *Fetcher {
	if f == nil {
		return nil
	}
	return &Fetcher{proxied: f.content}
}

// content returns the verified bytes of a pin.
func (f *Fetcher) content(ctx context.Context, w wanted) ([]byte, error) {
	switch {
	case f.proxied != nil:
		return f.proxied(ctx, w)
	case w.chart != nil:
		return f.chart(ctx, *w.chart)
	case w.file != nil:
		return f.blob(ctx, w.file.Digest, func(ctx context.Context) ([]byte, error) {
			return f.download(ctx, w.address, maxFileBytes)
		})
	}
	return f.get(ctx, item{
		name: snapshotName(*w.git),
		verify: func(data []byte) bool {
			digest, err := snapshotDigest(data)
			return err == nil && digest == w.git.Digest
		},
		// Each file's CRC is checked when it is read. Hashing all files again would cost more than rendering.
		intact: func(data []byte) bool {
			_, err := openSnapshot(data)
			return err == nil
		},
		download: func(ctx context.Context) ([]byte, error) { return f.downloadCommit(ctx, w.address, w.git.Commit) },
	})
}

func (f *Fetcher) remoteChart(ctx context.Context, pin lockfile.Chart) ([]byte, error) {
	return f.blob(ctx, pin.Digest, func(ctx context.Context) ([]byte, error) {
		if !strings.HasPrefix(pin.URL, ociScheme) {
			return f.download(ctx, pin.URL, maxChartBytes)
		}
		repository, err := f.openOCI(ctx, pin.URL)
		if err != nil {
			return nil, err
		}
		return repository.blob(ctx, pin.Digest)
	})
}
