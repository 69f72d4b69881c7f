package git

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/fleet/render/unpack"
)

// Jobs returns a sample of each type that Config.Unpack is given.
func Jobs() []unpack.Job { return []unpack.Job{indexJob{}} }

// incomingFile is the pack in a quarantine until it has an index.
const incomingFile = "incoming"

// indexJob checks the incoming pack of a quarantine against the limits, and indexes it.
type indexJob struct {
	q      quarantine
	limits Limits
}

// Run implements unpack.Job.
func (j indexJob) Run() error {
	path := filepath.Join(j.q.dir, incomingFile)
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("read the pack: %w", shortError(err))
	}
	defer func() { _ = f.Close() }() // only read
	count, deltas, err := measure(f, j.limits)
	if err != nil || count == 0 { // without objects, all are there already
		return err
	}
	if err := j.q.index(f, path); err != nil {
		return err
	}
	packs, err := (&repoCache{dir: j.q.dir}).packs()
	if err != nil {
		return err
	}
	return checkChains(deltas, packs[0].index, j.limits)
}
