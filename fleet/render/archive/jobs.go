package archive

import (
	"context"
	"os"

	getter "github.com/hashicorp/go-getter/v2"

	"github.com/atollhq/atoll/fleet/render/unpack"
)

// Jobs returns a sample of each type that the runner of SetRunner is given.
func Jobs() []unpack.Job { return []unpack.Job{unpackJob{}} }

// SetRunner makes the Fetcher unpack archives in a worker process. Call it before the first fetch.
func (f *Fetcher) SetRunner(r unpack.Runner) { f.runner = r }

// unpackJob unpacks an archive into a directory, if all its entries are within the limits.
type unpackJob struct {
	kind, from, to string
	limits         Limits
}

// Run implements unpack.Job.
func (j unpackJob) Run() error {
	if err := scan(j.kind, j.from, j.limits); err != nil {
		return err
	}
	// go-getter counts the end of a tar archive as an entry.
	return getter.LimitedDecompressors(j.limits.Files+1, j.limits.Unpacked)[j.kind].Decompress(j.to, j.from, true, 0o077)
}

// decompressor is how go-getter reaches unpackJob.
type decompressor struct {
	ctx     context.Context //nolint:containedctx // lives for one fetch
	fetcher *Fetcher
	kind    string
	err     *error // go-getter does not preserve remedies
}

// Decompress implements getter.Decompressor.
func (d decompressor) Decompress(to, from string, _ bool, _ os.FileMode) error {
	*d.err = d.fetcher.runner.Do(d.ctx, unpackJob{d.kind, from, to, d.fetcher.limits})
	return *d.err
}
