package group_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/pkg/datastore/group"
)

// sector is how many bytes a disk writes whole or not at all.
const sector = 512

// writtenLog is a log on disk of which every write is known.
type writtenLog struct {
	t     testing.TB
	dir   string
	store group.LogStore
	log   group.Log
	next  uint64
	ends  []int64  // of the file after each write
	last  []uint64 // index of the last entry after each write
}

func newWrittenLog(t testing.TB) *writtenLog {
	t.Helper()
	w := &writtenLog{t: t, dir: filepath.Join(t.TempDir(), "log"), next: 2}
	w.store = group.NewWAL(w.dir, slog.New(slog.DiscardHandler))
	if _, err := w.store.Read(); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("reading no log: %v", err)
	}
	var err error
	w.log, err = w.store.Create([]byte("metadata"), raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(1))}, walpb.Snapshot{Index: new(uint64(1)), Term: new(uint64(1)), ConfState: &raftpb.ConfState{Voters: []uint64{1}}})
	if err != nil {
		t.Fatal(err)
	}
	w.note()
	return w
}

// filesOf sets the size of the files of logs for one test.
func filesOf(t *testing.T, sizeBytes int64) {
	usual := wal.SegmentSizeBytes
	wal.SegmentSizeBytes = sizeBytes
	t.Cleanup(func() { wal.SegmentSizeBytes = usual })
}

// save writes entries of the given sizes with one sync.
func (w *writtenLog) save(sizes ...int) {
	w.t.Helper()
	var entries []raftpb.Entry
	for _, size := range sizes {
		entries = append(entries, raftpb.Entry{Term: new(uint64(2)), Index: new(w.next), Data: bytes.Repeat([]byte{byte(w.next) | 1}, size)})
		w.next++
	}
	if err := w.log.Save(raftpb.HardState{Term: new(uint64(2)), Vote: new(uint64(1)), Commit: new(w.next - uint64(len(sizes)) - 1)}, entries); err != nil {
		w.t.Fatal(err)
	}
	w.note()
}

func (w *writtenLog) note() {
	w.ends = append(w.ends, writtenUpTo(w.t, w.file()))
	w.last = append(w.last, w.next-1)
}

func (w *writtenLog) close() {
	w.t.Helper()
	if err := w.log.Close(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *writtenLog) files() []string {
	files, err := filepath.Glob(filepath.Join(w.dir, "*.wal"))
	if err != nil {
		w.t.Fatal(err)
	}
	slices.Sort(files)
	return files
}

func (w *writtenLog) file() string { f := w.files(); return f[len(f)-1] }

// writtenUpTo is where the zeroes at the end of a file begin, rounded up to records' alignment.
func writtenUpTo(t testing.TB, path string) int64 {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return int64(len(bytes.TrimRight(data, "\x00"))+7) / 8 * 8
}

// indexes returns which entries a log has.
func indexes(c *group.Contents) (first, last uint64) {
	if len(c.Entries) == 0 {
		return 0, 0
	}
	for i := range c.Entries {
		if c.Entries[i].GetIndex() != c.Entries[0].GetIndex()+uint64(i) {
			return 0, 0
		}
	}
	return c.Entries[0].GetIndex(), c.Entries[len(c.Entries)-1].GetIndex()
}

// patch overwrites a part of a file, and returns what undoes it.
func patch(t *testing.T, path string, at int64, data []byte) (undo func()) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	old := make([]byte, len(data))
	if _, err := f.ReadAt(old, at); err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(data, at); err != nil {
		t.Fatal(err)
	}
	return func() { patch(t, path, at, old) }
}

func TestWALRoundTrip(t *testing.T) {
	w := newWrittenLog(t)
	w.save(100)
	w.save(10, 5000, 0)
	// A later leader replaces the last two.
	if err := w.log.Save(raftpb.HardState{Term: new(uint64(3)), Commit: new(uint64(3))}, []raftpb.Entry{{Term: new(uint64(3)), Index: new(uint64(4)), Data: []byte("other")}}); err != nil {
		t.Fatal(err)
	}
	w.close()
	c, err := w.store.Read()
	if err != nil {
		t.Fatal(err)
	}
	if f, l := indexes(c); f != 2 || l != 4 || c.Entries[2].GetTerm() != 3 {
		t.Errorf("entries %d to %d, the last of term %d", f, l, c.Entries[2].GetTerm())
	}
	if c.HardState.GetTerm() != 3 || c.HardState.GetCommit() != 3 || string(c.Metadata) != "metadata" || c.Torn != 0 {
		t.Errorf("contents %+v", c)
	}
	if s, ok := c.Newest(7); !ok || s.GetIndex() != 1 {
		t.Errorf("newest mark %+v, %v", s, ok)
	}
}

// TestWhatClientsWereToldOf: power fails before the log says that its last entry is committed. What a new leader has written does not count.
func TestWhatClientsWereToldOf(t *testing.T) {
	w := newWrittenLog(t)
	last := func(index, term uint64) {
		t.Helper()
		c, err := w.store.Read()
		if err != nil {
			t.Fatal(err)
		}
		if i, in, err := c.Last(); i != index || in != term || err != nil {
			t.Errorf("the last entry is %d of term %d, %v; want %d of term %d", i, in, err, index, term)
		}
	}
	last(1, 1) // known by its mark
	w.save(100, 10)
	last(3, 2)
	if err := w.log.Save(raftpb.HardState{Term: new(uint64(3)), Commit: new(uint64(3))}, []raftpb.Entry{{Term: new(uint64(3)), Index: new(uint64(4))}}); err != nil {
		t.Fatal(err)
	}
	last(3, 2)
	w.close()
}

// TestWALTornTail loses the end of the last write at every byte, and then sectors within it. Nothing that was written before may be
// missing, and the log goes on.
func TestWALTornTail(t *testing.T) {
	w := newWrittenLog(t)
	w.save(300)
	w.save(200, 700)
	w.save(40, 900, 1, 600) // the one that is torn
	w.close()
	if err := os.Truncate(w.file(), 64<<10); err != nil { // the zeroes that follow would only cost time
		t.Fatal(err)
	}
	file, n := w.file(), len(w.ends)
	begin, end, kept := w.ends[n-2], w.ends[n-1], w.last[n-2]
	type hole struct{ from, to int64 }
	var holes []hole
	for at := begin; at < end; at++ {
		holes = append(holes, hole{at, end})
	}
	for at := begin / sector * sector; at < end; at += sector {
		holes = append(holes, hole{max(begin, at), min(end, at+sector)})
	}
	for _, h := range holes {
		undo := patch(t, file, h.from, make([]byte, h.to-h.from))
		c, err := w.store.Read()
		if err != nil {
			t.Fatalf("bytes %d to %d of the last write (%d to %d) lost: %v", h.from, h.to, begin, end, err)
		}
		if f, l := indexes(c); f != 2 || l < kept {
			t.Fatalf("bytes %d to %d of the last write (%d to %d) lost: entries %d to %d, want %d at least", h.from, h.to, begin, end, f, l, kept)
		}
		undo()
	}
	for _, h := range []hole{{begin + 3, end}, {begin + 400, end}, {end - 20, end}, {(begin/sector + 1) * sector, (begin/sector + 2) * sector}} {
		t.Run(fmt.Sprint("goes on after ", h.from-begin, " of ", end-begin), func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "log")
			if err := os.CopyFS(dir, os.DirFS(w.dir)); err != nil {
				t.Fatal(err)
			}
			patch(t, filepath.Join(dir, filepath.Base(file)), h.from, make([]byte, h.to-h.from))
			goesOn(t, dir, kept)
		})
	}
}

// TestWALReordered cuts the power of a disk that stores the sectors of a write in any order: any of them may be there. The log then holds all of that write
// or nothing of it, and all that was before; and it goes on, to the next cut. Each seed is 200 cuts, in 20 writes.
func TestWALReordered(t *testing.T) {
	filesOf(t, 256<<10)
	runs, first := fromEnv(t, "GROUP_SIM_RUNS", 10), fromEnv(t, "GROUP_SIM_SEED", 1)
	for seed := first; seed < first+runs && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			w, random := newWrittenLog(t), rand.New(rand.NewPCG(uint64(seed), 0))
			for range 20 {
				w.save(someSizes(random)...)
				cutWrite(t, w, random)
			}
			w.close()
		})
	}
}

// someSizes are those of the entries of a write: empty as a new leader's, as short as a hard state, or of several sectors.
func someSizes(random *rand.Rand) []int {
	sizes := make([]int, random.IntN(8))
	for i := range sizes {
		sizes[i] = random.IntN([]int{1, 40, 3 * sector}[random.IntN(3)])
	}
	return sizes
}

// cutWrite makes one more write, reads ten of the logs that a power cut could leave of it, and opens the last.
func cutWrite(t *testing.T, w *writtenLog, random *rand.Rand) {
	before := w.whole()
	w.save(someSizes(random)...)
	w.close()
	after, begin, end := w.whole(), w.ends[len(w.ends)-2], w.ends[len(w.ends)-1]
	file, err := os.ReadFile(w.file())
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		left, lost := loseSectors(random, file[begin:end], begin)
		patch(t, w.file(), begin, left)
		want := before
		if bytes.Equal(left, file[begin:end]) {
			want = after
		}
		got, err := w.store.Read()
		if err != nil || !proto.Equal(&got.HardState, &want.HardState) || !reflect.DeepEqual(got.Entries, want.Entries) {
			t.Fatalf("sectors at %v of the last write (%d to %d) lost: not the %d entries and the hard state that were written: %v", lost, begin, end, len(want.Entries), err)
		}
		w.next = 2 + uint64(len(want.Entries))
	}
	if w.log, err = w.store.Open(walpb.Snapshot{Index: new(uint64(1)), Term: new(uint64(1))}); err != nil {
		t.Fatal(err)
	}
}

// loseSectors returns a write that begins at an offset with some sectors as they were before it, and where these are.
func loseSectors(random *rand.Rand, write []byte, offset int64) (left []byte, lost []int64) {
	left = slices.Clone(write)
	share, size := random.Float64(), int64(len(write))
	for at := -(offset % sector); at < size; at += sector {
		if random.Float64() < share {
			clear(left[max(0, at):min(size, at+sector)])
			lost = append(lost, offset+at)
		}
	}
	return left, lost
}

// whole reads a log that must hold all that was saved, and nothing after it.
func (w *writtenLog) whole() *group.Contents {
	w.t.Helper()
	c, err := w.store.Read()
	if err != nil {
		w.t.Fatal(err)
	}
	if uint64(len(c.Entries)) != w.next-2 || c.Torn != 0 {
		w.t.Fatalf("%d entries and %d torn bytes, want %d and none", len(c.Entries), c.Torn, w.next-2)
	}
	return c
}

// goesOn opens a log, appends to it, and reads it back.
func goesOn(t *testing.T, dir string, kept uint64) {
	t.Helper()
	store := group.NewWAL(dir, slog.New(slog.DiscardHandler))
	c, err := store.Read()
	if err != nil {
		t.Fatal(err)
	}
	snap, _ := c.Newest(100)
	_, last := indexes(c)
	for i := range 3 {
		l, err := store.Open(snap)
		if err != nil {
			t.Fatal(err)
		}
		last++
		if err := l.Save(raftpb.HardState{Term: new(uint64(5)), Commit: new(kept)}, []raftpb.Entry{{Term: new(uint64(5)), Index: new(last), Data: []byte("after")}}); err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if c, err = store.Read(); err != nil {
			t.Fatalf("after opening it %d times: %v", i+1, err)
		}
		if f, l := indexes(c); f != 2 || l != last {
			t.Fatalf("entries %d to %d, want 2 to %d", f, l, last)
		}
	}
}

// TestWALDamage changes bytes, sectors and pages of what was synced. That must never look like a shorter log.
func TestWALDamage(t *testing.T) {
	w := newWrittenLog(t)
	for i := range 4 {
		w.save(100+37*i, 20*i)
	}
	w.save(600)
	w.save(200, 700, 30)
	w.save(10)
	w.close()
	file, n := w.file(), len(w.ends)
	synced := w.ends[n-3] // before the write before the last: nobody can take that for a torn one
	var whole []byte
	try := func(what string, at int64, data []byte) {
		t.Helper()
		undo := patch(t, file, at, data)
		defer undo()
		c, err := w.store.Read()
		if err != nil {
			if !errors.Is(err, group.ErrDamaged) {
				t.Fatalf("%s at %d: %v", what, at, err)
			}
			return
		}
		if f, l := indexes(c); f != 2 || l != w.next-1 {
			t.Fatalf("%s (%x for %x, in % x) at byte %d of %d: read as entries %d to %d, want up to %d", what, data, whole[at], whole[max(0, at-24):at+24], at, synced, f, l, w.next-1)
		}
	}
	if err := os.Truncate(file, 64<<10); err != nil { // the zeroes that follow would only cost time
		t.Fatal(err)
	}
	var err error
	if whole, err = os.ReadFile(file); err != nil {
		t.Fatal(err)
	}
	stride := 7 // every bit takes a while
	if os.Getenv("GROUP_LONG") != "" {
		stride = 1
	}
	for at := range synced {
		for bit := range 8 {
			if (8*int(at)+bit)%stride == 0 {
				try("a bit changed", at, []byte{whole[at] ^ 1<<bit})
			}
		}
		if at%8 == 0 && int(at/8)%stride == 0 {
			try("eight bytes of zero", at, make([]byte, 8))
			try("a length too large", at, []byte{0xff, 0xff, 0xff, 0, 0, 0, 0, 0})
		}
	}
	for at := int64(0); at < synced; at += 512 {
		try("a sector of zero", at, make([]byte, min(512, synced-at)))
	}
	for at := int64(0); at+4096 < synced; at += 4096 {
		try("a page of zero", at, make([]byte, 4096))
	}
}

// A hard state that reaches into a sector of zeroes, with a later write after it, is not the short entry of a torn write.
func TestWALHardStateCutShort(t *testing.T) {
	filesOf(t, 256<<10)
	w := newWrittenLog(t)
	for size := 0; w.ends[len(w.ends)-1]%sector != 8; size += 8 { // until its last bytes are in the next sector
		w.save(size)
	}
	at := w.ends[len(w.ends)-1] - 8
	w.save(3 * sector)
	w.close()
	patch(t, w.file(), at, make([]byte, sector))
	if _, err := w.store.Read(); !errors.Is(err, group.ErrDamaged) {
		t.Errorf("read: %v", err)
	}
}

// TestWALFiles removes whole files of a log, and lets go of old ones.
func TestWALFiles(t *testing.T) {
	w := newWrittenLog(t)
	sizes := slices.Repeat([]int{1 << 20}, 9)
	for range 15 { // etcd's files are of 64 MB
		w.save(sizes...)
	}
	if n := len(w.files()); n < 3 {
		t.Fatalf("%d files", n)
	}
	w.close()
	all := w.files()
	for i, file := range all[:len(all)-1] {
		t.Run(fmt.Sprint("without file ", i), func(t *testing.T) {
			aside := filepath.Join(t.TempDir(), "aside")
			if err := os.Rename(file, aside); err != nil {
				t.Fatal(err)
			}
			defer os.Rename(aside, file)
			c, err := w.store.Read()
			if i == 0 && err == nil {
				if _, ok := c.Newest(1 << 60); ok {
					t.Error("there is a mark at which to begin")
				}
				return
			}
			if !errors.Is(err, group.ErrDamaged) {
				t.Errorf("read: %v", err)
			}
		})
	}
	t.Run("damage at the end of a full file", func(t *testing.T) {
		defer patch(t, all[0], writtenUpTo(t, all[0])-2000, make([]byte, 512))()
		if _, err := w.store.Read(); !errors.Is(err, group.ErrDamaged) {
			t.Errorf("read: %v", err)
		}
	})
	l, err := w.store.Open(walpb.Snapshot{Index: new(uint64(1)), Term: new(uint64(1))})
	if err != nil {
		t.Fatal(err)
	}
	snap := walpb.Snapshot{Index: new(uint64(100)), Term: new(uint64(2)), ConfState: &raftpb.ConfState{Voters: []uint64{1}}}
	if err := l.Mark(raftpb.HardState{Term: new(uint64(2)), Vote: new(uint64(1)), Commit: new(uint64(99))}, snap); err != nil {
		t.Fatal(err)
	}
	if err := l.Release(100); err != nil {
		t.Fatal(err)
	}
	if left := w.files(); len(left) != len(all)-1 || left[0] == all[0] {
		t.Errorf("released at 100, %d of %d files are left", len(left), len(all))
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	c, err := w.store.Read()
	if err != nil {
		t.Fatal(err)
	}
	if s, ok := c.Newest(110); !ok || s.GetIndex() != 100 || len(c.After(100)) != int(w.next-101) {
		t.Errorf("newest mark %+v, %v; %d entries after it", s, ok, len(c.After(100)))
	}
	if l, err = w.store.Open(snap); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// A file that cannot be allocated in the background, as on a disk that is full for a moment, is allocated later.
func TestWALNextFileLater(t *testing.T) {
	filesOf(t, 4<<20)
	w := newWrittenLog(t)
	w.save(100)
	w.close()
	obstacle := filepath.Join(w.dir, "0.tmp", "obstacle")
	if err := os.MkdirAll(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	var err error
	if w.log, err = w.store.Open(walpb.Snapshot{Index: new(uint64(1)), Term: new(uint64(1))}); err != nil {
		t.Fatal(err)
	}
	w.save(3 << 19)
	if err := os.RemoveAll(filepath.Dir(obstacle)); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		w.save(1 << 20)
	}
	w.close()
	c, err := w.store.Read()
	if err != nil {
		t.Fatal(err)
	}
	if f, l := indexes(c); f != 2 || l != w.next-1 || len(w.files()) < 3 {
		t.Errorf("entries %d to %d in %d files, want 2 to %d in 3", f, l, len(w.files()), w.next-1)
	}
}
