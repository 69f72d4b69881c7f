package group

import (
	"fmt"
	"slices"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
)

// Log is a log on disk that is being appended to, by one goroutine. After an error it must not be used any more: whether the
// data is on the disk is then unknown, and a second sync would not tell.
type Log interface {
	// Save appends entries, those at indexes that exist already in place of them and of all later ones, and the hard state after them.
	// Everything is on the disk when it returns.
	Save(hs raftpb.HardState, entries []raftpb.Entry) error
	// Mark records that the state machine has everything up to a snapshot on the disk, so that a restart may begin there. When the log
	// has no such entry, the snapshot takes the place of everything that was logged before.
	// The hard state, whose commit index is made not to be below the snapshot's, is written after the mark and confirms it. Everything is
	// on the disk when it returns.
	Mark(hs raftpb.HardState, snap walpb.Snapshot) error
	// Release removes what is not needed for a start at index, which was marked.
	Release(index uint64) error
	// Close syncs and closes.
	Close() error
}

// LogStore is the place of one member's log.
type LogStore interface {
	// Read returns what the log holds; fs.ErrNotExist when there is none. A torn tail, which can only be what was never acknowledged, is
	// left out. Any other damage is an error that wraps ErrDamaged.
	Read() (*Contents, error)
	// Create makes a log that begins at a snapshot (the zero one: at nothing).
	Create(metadata []byte, hs raftpb.HardState, snap walpb.Snapshot) (Log, error)
	// Open makes the log ready to append after what Read returned. snap is one of Contents.Snapshots.
	Open(snap walpb.Snapshot) (Log, error)
	// Rescue puts a log that begins at snap, which the state machine has on the disk, in the place of one of which Read says that it is damaged.
	// It errs with ErrDamaged, and changes nothing, unless all can be read that was logged after the entry of snap.
	Rescue(metadata []byte, snap walpb.Snapshot) error
}

// Contents is what a log holds.
type Contents struct {
	Metadata  []byte
	HardState raftpb.HardState
	Snapshots []walpb.Snapshot // marks at which a start may begin, in the order of their indexes
	Entries   []raftpb.Entry   // contiguous; the first may be before the first mark
	Torn      int64            // bytes of a torn tail that were left out
}

// After returns the entries that follow an index.
func (c *Contents) After(index uint64) []raftpb.Entry {
	if len(c.Entries) == 0 || c.Entries[len(c.Entries)-1].GetIndex() <= index {
		return nil
	}
	if first := c.Entries[0].GetIndex(); index+1 > first {
		return c.Entries[index+1-first:]
	}
	return c.Entries
}

// Last returns the last entry that a client may have been told of, and its term. The log does not say whether it is committed: a follower hears of that
// later, and writes it down with the next entries. An entry without data, as each new leader writes one, tells nobody anything.
func (c *Contents) Last() (index, term uint64, err error) {
	for _, e := range slices.Backward(c.Entries) {
		if len(e.Data) > 0 {
			return e.GetIndex(), e.GetTerm(), nil
		}
	}
	if n := len(c.Snapshots); n > 0 {
		return c.Snapshots[n-1].GetIndex(), c.Snapshots[n-1].GetTerm(), nil
	}
	return 0, 0, fmt.Errorf("%w: it does not say where it begins", ErrDamaged)
}

// Newest returns the newest mark at or below an index; ok is false if there is none.
func (c *Contents) Newest(index uint64) (snap walpb.Snapshot, ok bool) {
	for _, s := range c.Snapshots {
		if s.GetIndex() <= index {
			snap, ok = s, true
		}
	}
	return snap, ok
}

// contents is built by reading a log's records in order. Every write ends with a hard state: what comes before it counts once that is read.
// Without it power failed in the middle of the write.
type contents struct {
	Contents
	base    walpb.Snapshot // entries follow this one
	based   bool           // base is known
	written []raftpb.Entry // of the write that is being read
	marked  *walpb.Snapshot

	installed bool // base is a snapshot that was installed, not where the first file begins
}

// mark takes a mark in. The one with which every log begins needs no hard state.
func (c *contents) mark(s walpb.Snapshot) {
	if c.marked = &s; s.GetIndex() == 0 {
		c.marked = nil
		c.snapshot(s)
	}
}

// hard takes a hard state in, and with it the rest of its write; false if an entry does not follow what was read.
func (c *contents) hard(hs raftpb.HardState) bool {
	c.HardState = hs
	for _, e := range c.written {
		if !c.entry(e) {
			return false
		}
	}
	if c.marked != nil && c.marked.GetIndex() <= hs.GetCommit() {
		c.snapshot(*c.marked)
	}
	c.written, c.marked = c.written[:0], nil
	return true
}

// entry takes an entry in; false if it does not follow what was read.
func (c *contents) entry(e raftpb.Entry) bool {
	if !c.based {
		c.based, c.base = true, walpb.Snapshot{Index: new(e.GetIndex() - 1)}
	}
	if !c.installed && (e.GetIndex() <= c.base.GetIndex() && len(c.Entries) > 0 || e.GetIndex() > c.base.GetIndex()+1 && len(c.Entries) == 0) {
		// The first file that is left begins in the middle of things: with entries that a later leader replaced from an index on that was in a
		// file that is gone, or with a mark of an entry that was there. A later mark has allowed to remove those files; Open makes sure.
		c.base, c.Entries, c.Snapshots = walpb.Snapshot{Index: new(e.GetIndex() - 1)}, nil, nil
	}
	if e.GetIndex() <= c.base.GetIndex() {
		return len(c.Entries) == 0 // was replaced by a snapshot
	}
	at := e.GetIndex() - c.base.GetIndex() - 1
	if at > uint64(len(c.Entries)) {
		return false
	}
	c.Entries = append(c.Entries[:at], e)
	return true
}

// snapshot takes a mark in. If the log does not hold the entry at its index, the mark belongs to a snapshot that was installed: all that was
// logged before is void. That includes entries with higher indexes, which Raft threw away when it took the snapshot.
func (c *contents) snapshot(s walpb.Snapshot) {
	switch {
	case c.based && s.GetIndex() < c.base.GetIndex():
		return // what it marks was released: a later mark allowed that
	case c.based && s.GetIndex() == c.base.GetIndex(), c.holds(s):
		c.Snapshots = append(c.Snapshots, s)
		return
	}
	c.installed = c.based
	c.based, c.base = true, s
	c.Entries = nil
	c.Snapshots = []walpb.Snapshot{s}
}

func (c *contents) holds(s walpb.Snapshot) bool {
	if !c.based || s.GetIndex() <= c.base.GetIndex() || s.GetIndex() > c.base.GetIndex()+uint64(len(c.Entries)) {
		return false
	}
	return c.Entries[s.GetIndex()-c.base.GetIndex()-1].GetTerm() == s.GetTerm()
}
