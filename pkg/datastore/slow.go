package datastore

import (
	"fmt"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/group"
)

// Times are the 99th percentile of how long the disk takes to sync the log.
const (
	// slowSync is when a person is told: where etcd's own alerts begin.
	slowSync = 500 * time.Millisecond
	// enoughSyncs are counted before that: of fewer, the slowest one in a hundred is an accident.
	enoughSyncs = 1000
)

// slowDisk returns nil, or that this member's disk is too slow, with a remedy.
func slowDisk(g group.Status, dir string) error {
	if g.Syncs < enoughSyncs || g.SyncP99 < slowSync {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("the disk of %s is slow: one in a hundred writes of the datastore takes %s or more, and whoever changes something waits for it",
		dir, g.SyncP99.Round(10*time.Millisecond)), "see with `iostat -x 5` whether something else keeps the disk busy; if nothing does, it is worn or not made for this: replace it, best by an SSD")
}
