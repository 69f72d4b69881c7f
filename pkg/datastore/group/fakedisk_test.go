package group_test

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/pkg/datastore/group"
)

var (
	errCrashed = errors.New("power is off")
	errBroken  = errors.New("input/output error")
)

// disk is a fake disk with one log on it. What was not synced when power fails is lost, or a part of it.
type disk struct {
	mu       sync.Mutex
	rand     *rand.Rand
	made     bool
	metadata []byte
	records  []group.LogRecord
	synced   int    // records that are on the disk whatever happens
	last     uint64 // index of the last entry that is
	life     int    // counts power cycles; a log of an earlier life is dead
	off      bool

	slow     func() time.Duration // of a sync
	fails    error                // of the next writes
	markFail error                // of the next mark alone
	failed   bool                 // a write did
	again    int                  // writes that were tried afterwards
}

// cut turns the power off. on turns it on again, with what is left.
func (d *disk) cut() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = true
	d.life++
}

func (d *disk) on() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off, d.fails, d.failed = false, nil, false
	// A torn write: some of its first records may have made it. Of a real disk later ones may have as well; but each record continues the
	// checksum of the one before, so reading ends at the first hole (TestWALReordered shows that of real files, whichever sectors are there).
	d.records = d.records[:d.synced+d.rand.IntN(len(d.records)-d.synced+1)]
	d.synced = len(d.records)
}

func (d *disk) Read() (*group.Contents, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.made {
		return nil, fs.ErrNotExist
	}
	c, ok := group.ReadRecords(d.metadata, d.records)
	if !ok {
		return nil, fmt.Errorf("%w: entries do not follow:%s", group.ErrDamaged, describe(d.records))
	}
	return c, nil
}

func (d *disk) Create(metadata []byte, hs raftpb.HardState, snap walpb.Snapshot) (group.Log, error) {
	d.mu.Lock()
	d.made, d.metadata = true, metadata
	d.records = []group.LogRecord{{Mark: &walpb.Snapshot{}}}
	d.synced = 1
	l := &fakeLog{disk: d, life: d.life}
	d.mu.Unlock()
	if snap.GetIndex() > 0 {
		return l, l.Mark(hs, snap)
	}
	return l, nil
}

func (d *disk) Open(snap walpb.Snapshot) (group.Log, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, ok := group.ReadRecords(d.metadata, d.records)
	if !ok {
		return nil, group.ErrDamaged
	}
	for i := len(d.records) - 1; i > 0 && d.records[i].Hard == nil; i-- {
		d.records = d.records[:i] // of a write that did not come to its end
	}
	d.synced = len(d.records)
	d.last = snap.GetIndex()
	if n := len(c.Entries); n > 0 {
		d.last = max(d.last, c.Entries[n-1].GetIndex())
	}
	return &fakeLog{disk: d, life: d.life}, nil
}

// Rescue has nothing to do: whatever Read of this disk finds wrong is a mistake of the group.
func (*disk) Rescue([]byte, walpb.Snapshot) error { return group.ErrDamaged }

func describe(records []group.LogRecord) string {
	var b strings.Builder
	for _, r := range records {
		switch {
		case r.Entry != nil:
			fmt.Fprintf(&b, " e%d/%d", r.Entry.GetIndex(), r.Entry.GetTerm())
		case r.Hard != nil:
			fmt.Fprintf(&b, " h%d/%d", r.Hard.GetCommit(), r.Hard.GetTerm())
		case r.Mark != nil:
			fmt.Fprintf(&b, " MARK%d/%d", r.Mark.GetIndex(), r.Mark.GetTerm())
		}
	}
	return b.String()
}

// breakWith has writes fail.
func (d *disk) breakWith(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fails = err
}

// triedAgain counts the writes after one that had failed.
func (d *disk) triedAgain() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.again
}

// durable is the index of the last entry that was synced in this life.
func (d *disk) durable() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last
}

type fakeLog struct {
	disk *disk
	life int
}

func (l *fakeLog) write(records ...group.LogRecord) error {
	d := l.disk
	d.mu.Lock()
	if d.off || l.life != d.life {
		d.mu.Unlock()
		return errCrashed
	}
	d.records = append(d.records, records...)
	if d.failed {
		d.again++
	}
	fails := d.fails
	if records[0].Mark != nil && d.markFail != nil {
		fails, d.markFail = d.markFail, nil
	}
	var wait time.Duration
	if d.slow != nil {
		wait = d.slow()
	}
	d.mu.Unlock()
	if wait > 0 {
		time.Sleep(wait)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.off || l.life != d.life:
		return errCrashed
	case fails != nil:
		d.failed = true
		return fails // what of it is on the disk shows at the next start
	}
	d.synced = len(d.records)
	for _, r := range records {
		if r.Entry != nil {
			d.last = r.Entry.GetIndex()
		}
		if r.Mark != nil {
			d.last = max(d.last, r.Mark.GetIndex())
		}
	}
	return nil
}

func (l *fakeLog) Save(hs raftpb.HardState, entries []raftpb.Entry) error {
	var records []group.LogRecord
	for i := range entries {
		e := entries[i]
		records = append(records, group.LogRecord{Entry: &e})
	}
	if hs.GetTerm() != 0 || hs.GetVote() != 0 || hs.GetCommit() != 0 {
		records = append(records, group.LogRecord{Hard: &hs})
	}
	if len(records) == 0 {
		return nil
	}
	return l.write(records...)
}

func (l *fakeLog) Mark(hs raftpb.HardState, snap walpb.Snapshot) error {
	hs.Commit = new(max(hs.GetCommit(), snap.GetIndex()))
	return l.write(group.LogRecord{Mark: &snap}, group.LogRecord{Hard: &hs})
}

// Release removes the records before the mark, but for some, as files do.
func (l *fakeLog) Release(index uint64) error {
	d := l.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off || l.life != d.life {
		return errCrashed
	}
	for i, r := range d.records {
		if r.Entry != nil && r.Entry.GetIndex() >= index || r.Mark != nil && r.Mark.GetIndex() >= index {
			n := d.rand.IntN(i + 1)
			// What a new file begins with: the hard state.
			for j := n - 1; j >= 0; j-- {
				if d.records[j].Hard != nil {
					n--
					d.records[n] = d.records[j]
					break
				}
			}
			d.records = append([]group.LogRecord(nil), d.records[n:]...)
			d.synced -= n
			break
		}
	}
	return nil
}

func (l *fakeLog) Close() error { return nil }
