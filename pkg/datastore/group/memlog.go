package group

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// memlog is the part of the log that is kept in memory, as Raft wants it (raft.Storage): everything that is not applied yet, and some
// applied entries for slow members. It belongs to the loop's goroutine and takes no locks. Raft sees only entries that are on the disk
// in it; the others are in Raft's own unstable part.
type memlog struct {
	hard raftpb.HardState // at start only
	conf raftpb.ConfState // at start only
	// the entry before the first
	baseIndex, baseTerm uint64
	entries             []*raftpb.Entry
	bytes               int64

	// snapshot names the state that a slow member could be given now.
	snapshot func() raftpb.SnapshotMetadata
}

var _ raft.Storage = (*memlog)(nil)

func newMemlog(hard raftpb.HardState, conf raftpb.ConfState, baseIndex, baseTerm uint64, entries []*raftpb.Entry) *memlog {
	m := &memlog{hard: hard, conf: conf, baseIndex: baseIndex, baseTerm: baseTerm, entries: entries}
	for i := range entries {
		m.bytes += int64(proto.Size(entries[i]))
	}
	return m
}

func (m *memlog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return &m.hard, raftpb.EnsureConfState(&m.conf), nil
}

func (m *memlog) last() uint64 { return m.baseIndex + uint64(len(m.entries)) }

func (m *memlog) LastIndex() (uint64, error)  { return m.last(), nil }
func (m *memlog) FirstIndex() (uint64, error) { return m.baseIndex + 1, nil }

func (m *memlog) Term(i uint64) (uint64, error) {
	switch {
	case i < m.baseIndex:
		return 0, raft.ErrCompacted
	case i == m.baseIndex:
		return m.baseTerm, nil
	case i > m.last():
		return 0, raft.ErrUnavailable
	}
	return m.entries[i-m.baseIndex-1].GetTerm(), nil
}

func (m *memlog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= m.baseIndex {
		return nil, raft.ErrCompacted
	}
	if hi > m.last()+1 {
		return nil, raft.ErrUnavailable
	}
	found := m.entries[lo-m.baseIndex-1 : hi-m.baseIndex-1]
	var size uint64
	for i := range found {
		if size += uint64(proto.Size(found[i])); size > maxSize && i > 0 {
			found = found[:i]
			break
		}
	}
	// No capacity: whoever appends to it gets a copy.
	return found[:len(found):len(found)], nil
}

func (m *memlog) Snapshot() (*raftpb.Snapshot, error) {
	meta := m.snapshot()
	if meta.GetIndex() == 0 || meta.GetIndex() < m.baseIndex {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return raftpb.EnsureSnapshot(&raftpb.Snapshot{Metadata: &meta}), nil
}

// append adds entries; those at indexes that exist take the place of these and of all that follow.
func (m *memlog) append(entries []*raftpb.Entry) error {
	if len(entries) > 0 && entries[0].GetIndex() <= m.baseIndex {
		// Applied long ago, or replaced by a snapshot: Raft does not need them any more.
		entries = entries[min(m.baseIndex-entries[0].GetIndex()+1, uint64(len(entries))):]
	}
	if len(entries) == 0 {
		return nil
	}
	at := entries[0].GetIndex() - m.baseIndex - 1
	if at > uint64(len(m.entries)) {
		return fmt.Errorf("entry %d does not follow %d", entries[0].GetIndex(), m.last())
	}
	for i := range m.entries[at:] {
		m.bytes -= int64(proto.Size(m.entries[at+uint64(i)]))
	}
	for i := range entries {
		m.bytes += int64(proto.Size(entries[i]))
	}
	if at < uint64(len(m.entries)) {
		// Slices given out by Entries must not change: no capacity, so that this makes a copy.
		m.entries = m.entries[:at:at]
	}
	m.entries = append(m.entries, entries...)
	return nil
}

// restore begins anew after a snapshot.
func (m *memlog) restore(index, term uint64) {
	m.baseIndex, m.baseTerm, m.entries, m.bytes = index, term, nil, 0
}

// compact drops entries up to an index, which must have been applied.
func (m *memlog) compact(index uint64) {
	if index <= m.baseIndex || index > m.last() {
		return
	}
	n := index - m.baseIndex
	for i := range m.entries[:n] {
		m.bytes -= int64(proto.Size(m.entries[i]))
	}
	m.baseTerm = m.entries[n-1].GetTerm()
	m.baseIndex = index
	// A copy, so that the old ones can be collected.
	m.entries = append(make([]*raftpb.Entry, 0, 2*(len(m.entries)-int(n))+64), m.entries[n:]...)
}

// excess returns up to where entries may be dropped so that not more than count entries and size bytes of those at or below limit are
// kept; 0 while it is not worth the copying.
func (m *memlog) excess(limit, count uint64, size int64) uint64 {
	limit = min(limit, m.last())
	if limit <= m.baseIndex {
		return 0
	}
	trailing := limit - m.baseIndex
	bytes := m.bytes
	if trailing <= count+count/4 && bytes <= size+size/4 {
		return 0
	}
	index := m.baseIndex
	for i := range m.entries[:trailing] {
		if limit-index <= count && bytes <= size {
			break
		}
		bytes -= int64(proto.Size(m.entries[i]))
		index++
	}
	return index
}
