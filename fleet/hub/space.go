package hub

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/datastore"
)

// A disk that fills up first stops new releases, and only at the very end the control of those under way. Even then an
// order or a halt goes through, on the space that the datastore keeps in reserve.
const (
	releaseNeedsBytes   = 64 << 20
	datastoreNeedsBytes = 2 << 20
	// alarmClearsWithin covers two of the datastore's looks at its disk.
	alarmClearsWithin = 12 * time.Second
)

// roomForRelease returns an error that names the disk if the hub cannot store another release.
func (h *Hub) roomForRelease() error {
	if free := h.freeBytes(); free < releaseNeedsBytes {
		return remedy.Wrap(fmt.Errorf("the hub's disk is full: %s has %s free, and a release needs %s",
			h.cfg.DataDir, prose.Bytes(free), prose.Bytes(releaseNeedsBytes)), "free space on that disk, or enlarge it; hold and undo still work")
	}
	return h.datastoreFull()
}

func (h *Hub) datastoreFull() error {
	if !slices.ContainsFunc(h.store.Status().Alarms, func(alarm string) bool { return strings.HasPrefix(alarm, "NOSPACE") }) {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("the hub's disk is full, or its datastore in %s has reached %s", h.paths.datastore, prose.Bytes(datastore.DefaultQuota)),
		"free space on that disk, or limit the releases with --keep-releases")
}

// roomForOrder frees the datastore's reserve if the disk is full, and waits until the datastore has noticed.
func (h *Hub) roomForOrder(ctx context.Context) error {
	if h.freeBytes() >= datastoreNeedsBytes && h.datastoreFull() == nil {
		return nil // whatever fills the disk would take the reserve too, so it is kept to the last
	}
	if err := datastore.UseReserve(h.paths.datastore, h.log); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, alarmClearsWithin)
	defer cancel()
	for {
		if err := h.datastoreFull(); err == nil || !retry.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// freeBytes takes a disk that cannot be measured for a large one: a write then reports what is wrong with it.
func (h *Hub) freeBytes() int64 {
	var disk unix.Statfs_t
	if err := unix.Statfs(h.cfg.DataDir, &disk); err != nil || disk.Blocks == 0 {
		return math.MaxInt64
	}
	return int64(disk.Bavail) * int64(disk.Bsize)
}
