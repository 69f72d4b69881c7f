package group

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Raft and the WAL take entries by pointer, while the released Log interface takes them by value. The copies here go
// field by field, because the transport may be writing an entry's cached size. They also set the fields that are zero,
// which keeps the bytes on disk those of earlier releases.

func entryValues(entries []*raftpb.Entry) []raftpb.Entry {
	out := make([]raftpb.Entry, len(entries))
	for i, e := range entries {
		copyEntry(&out[i], e)
	}
	return out
}

func entryPointers(entries []raftpb.Entry) []*raftpb.Entry {
	out := make([]*raftpb.Entry, len(entries))
	for i := range entries {
		out[i] = new(raftpb.Entry) // one by one, so that each entry's data is freed with the entry
		copyEntry(out[i], &entries[i])
	}
	return out
}

// borrowEntries is entryPointers for a caller that keeps none of the entries, in two allocations.
func borrowEntries(entries []raftpb.Entry) []*raftpb.Entry {
	copies, out := make([]raftpb.Entry, len(entries)), make([]*raftpb.Entry, len(entries))
	for i := range entries {
		out[i] = &copies[i]
		copyEntry(out[i], &entries[i])
	}
	return out
}

func copyEntry(to, from *raftpb.Entry) {
	to.Term, to.Index, to.Type, to.Data = from.Term, from.Index, from.Type, from.Data
	if to.Type == nil {
		to.Type = new(raftpb.EntryNormal)
	}
}

func completeHardState(hs *raftpb.HardState) *raftpb.HardState {
	return &raftpb.HardState{Term: new(hs.GetTerm()), Vote: new(hs.GetVote()), Commit: new(hs.GetCommit())}
}

// decodeRecord refuses the fields that protobuf would set aside as unknown. No checksum covers a record's type, so such
// fields are the sign that damage has turned one kind of record into another.
func decodeRecord(data []byte, into proto.Message) error {
	if err := proto.Unmarshal(data, into); err != nil {
		return err
	}
	if len(into.ProtoReflect().GetUnknown()) > 0 {
		return errors.New("a record with the fields of another type")
	}
	return nil
}
