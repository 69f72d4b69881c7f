package group_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/group"
)

// replacedLog has two entries in each write; a later leader has replaced the end, and a vote was given last.
func replacedLog(t *testing.T) (w *writtenLog, whole *group.Contents) {
	t.Helper()
	w = newWrittenLog(t)
	for i := range 6 {
		w.save(300+40*i, 20*i)
	}
	other := []raftpb.Entry{{Term: new(uint64(3)), Index: new(uint64(11)), Data: []byte("other")}, {Term: new(uint64(3)), Index: new(uint64(12)), Data: make([]byte, 700)}}
	if err := w.log.Save(raftpb.HardState{Term: new(uint64(4)), Vote: new(uint64(2)), Commit: new(uint64(10))}, other); err != nil {
		t.Fatal(err)
	}
	w.note()
	if err := w.log.Save(raftpb.HardState{Term: new(uint64(5)), Vote: new(uint64(3)), Commit: new(uint64(11))}, nil); err != nil {
		t.Fatal(err)
	}
	w.close()
	if err := os.Truncate(w.file(), 16<<10); err != nil { // the zeroes that follow would only cost time
		t.Fatal(err)
	}
	whole, err := w.store.Read()
	if err != nil {
		t.Fatal(err)
	}
	return w, whole
}

// TestRescueLosesNothing damages a log everywhere, once and twice, while the state has all up to some entry. What is kept must have every entry after
// that one and the last vote. Damage well before the entry does no harm.
func TestRescueLosesNothing(t *testing.T) {
	w, whole := replacedLog(t)
	file, written := w.file(), writtenUpTo(t, w.file())
	stride := int64(13)
	if os.Getenv("GROUP_LONG") != "" {
		stride = 1
	}
	for synced, write := range map[uint64]int{5: 2, 8: 4, 11: 7, 12: 7} { // the last write that has the entry
		snap := walpb.Snapshot{Index: new(synced), Term: new(whole.After(synced - 1)[0].GetTerm())}
		want := whole.After(synced - 1)
		harmless := w.ends[write-2]
		for at := int64(0); at < written; at += stride {
			undo := patch(t, file, at, []byte{0xff, 0xfe})
			if at%2 == 0 && at > 1000 {
				first := patch(t, file, at/2, []byte{0xfd})
				second := undo
				undo = func() { first(); second() }
			}
			_, err := w.store.Read()
			hs, held, failed := group.Rescuable(w.dir, []byte("metadata"), snap)
			undo()
			switch {
			case err == nil: // between two records
			case failed != nil:
				if !errors.Is(failed, group.ErrDamaged) || at > w.ends[0] && at/2 > w.ends[0] && at < harmless {
					t.Fatalf("damage at %d, the state has up to %d: %v", at, synced, failed)
				}
			case hs.GetTerm() != 5 || hs.GetVote() != 3 || hs.GetCommit() != max(synced, 11) || !reflect.DeepEqual(held, want):
				t.Fatalf("damage at %d of %d, the state has up to %d: kept are %d entries of %d, and %+v", at, written, synced, len(held), len(want), hs)
			}
		}
	}
}

// TestRescuedLogGoesOn: the new log is in the place of the damaged one, which is kept.
func TestRescuedLogGoesOn(t *testing.T) {
	w, whole := replacedLog(t)
	patch(t, w.file(), w.ends[1]+100, []byte{0xff, 0xfe})
	snap := walpb.Snapshot{Index: new(uint64(8)), Term: new(uint64(2)), ConfState: &raftpb.ConfState{Voters: []uint64{1}}}
	if err := w.store.Rescue([]byte("another's"), snap); !errors.Is(err, group.ErrDamaged) {
		t.Fatalf("the log of another member: %v", err)
	}
	if err := w.store.Rescue([]byte("metadata"), snap); err != nil {
		t.Fatal(err)
	}
	if _, err := group.NewWAL(w.dir+".damaged", slog.New(slog.DiscardHandler)).Read(); !errors.Is(err, group.ErrDamaged) {
		t.Errorf("the damaged log is not kept: %v", err)
	}
	c, err := w.store.Read()
	if err != nil {
		t.Fatal(err)
	}
	if mark, ok := c.Newest(8); !ok || mark.GetIndex() != 8 || !proto.Equal(&c.HardState, &whole.HardState) || !reflect.DeepEqual(c.After(8), whole.After(8)) {
		t.Errorf("it begins at %+v, with %+v and %d entries", mark, c.HardState, len(c.Entries))
	}
	l, err := w.store.Open(snap)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(l.Save(raftpb.HardState{Term: new(uint64(5)), Vote: new(uint64(3)), Commit: new(uint64(12))}, []raftpb.Entry{{Term: new(uint64(5)), Index: new(uint64(13))}}), l.Close()); err != nil {
		t.Fatal(err)
	}
	if c, err = w.store.Read(); err != nil || len(c.After(8)) != 5 {
		t.Errorf("after another entry: %v, %v", c, err)
	}
	if left, err := filepath.Glob(filepath.Join(filepath.Dir(w.dir), "*")); err != nil || len(left) != 2 {
		t.Errorf("left are %q, %v", left, err)
	}
}
