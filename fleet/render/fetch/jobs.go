package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/go-git/go-git/v5/plumbing"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/render/helm/chartpackage"
	"github.com/atollhq/atoll/fleet/render/unpack"
	"github.com/atollhq/atoll/internal/remedy"
)

// Jobs returns a sample of each type that Config.Unpack is given.
func Jobs() []unpack.Job { return []unpack.Job{chartJob{}, snapshotJob{}} }

// chartJob checks that a blob of the hub's registry is a packaged chart.
type chartJob struct{ data []byte }

// Run implements unpack.Job.
func (j chartJob) Run() error {
	_, err := openPackage(j.data)
	if err == nil || errors.Is(err, chartpackage.ErrLimit) {
		return err
	}
	// Helm's message could name the files of an image's layer.
	return remedy.Wrap(errors.New("the digest in fleet.lock is not that of a packaged chart"),
		"run `atoll fleet lock --update` and commit fleet.lock")
}

// snapshotJob turns the pack in a scratch directory into the snapshot of a commit.
type snapshotJob struct {
	dir    string
	commit plumbing.Hash
}

func (j snapshotJob) packFile() string     { return filepath.Join(j.dir, "pack") }
func (j snapshotJob) snapshotFile() string { return filepath.Join(j.dir, "snapshot") }

// Run implements unpack.Job.
func (j snapshotJob) Run() error {
	pack, err := os.Open(j.packFile())
	if err != nil {
		return err
	}
	defer func() { _ = pack.Close() }() // only read
	limits := git.Limits{PackBytes: maxPackBytes, ObjectBytes: 100 << 20, TotalBytes: 2 << 30, Objects: 500_000}
	objects, err := git.ReadPack(pack, j.dir, limits)
	if err != nil {
		return remedy.Wrap(err,
			"if the repository is too large, name one of its release files by URL, or copy the base into the fleet repository")
	}
	data, err := snapshot(objects, j.commit)
	if err != nil {
		return err
	}
	return os.WriteFile(j.snapshotFile(), data, 0o600)
}

// snapshotOfPack downloads a pack, and returns the snapshot of one of its commits.
func (f *Fetcher) snapshotOfPack(ctx context.Context, pack io.Reader, commit plumbing.Hash) (data []byte, err error) {
	err = f.withScratch(func(dir string) error {
		job := snapshotJob{dir, commit}
		file, err := os.OpenFile(job.packFile(), os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(file, io.LimitReader(pack, maxPackBytes+1)) // the job reports an excess
		if err := errors.Join(err, file.Close()); err != nil {
			return fmt.Errorf("download the pack: %w", err)
		}
		if err := f.cfg.Unpack.Do(ctx, job); err != nil {
			return err
		}
		data, err = os.ReadFile(job.snapshotFile())
		return err
	})
	return data, err
}
