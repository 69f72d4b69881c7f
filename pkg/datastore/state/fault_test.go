package state_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// crashSite is what a crash at a fail point would have left.
type crashSite struct {
	label          string
	dir            string
	applied, least uint64 // the file must be between these
}

// TestCrashPoints takes the files at every fail point of a run with flushes, sweeps, syncs, checkpoints, vacuums, snapshots and a
// rewrite. From each a member comes back, at an index that was applied and not before what was synced, and reaches the same end.
func TestCrashPoints(t *testing.T) {
	var s *member
	var sites []crashSite
	var synced uint64
	seen := map[string]int{}
	point := func(label string) {
		if s == nil || s.store == nil {
			return
		}
		if seen[label]++; seen[label] <= 4 || seen[label]%25 == 0 {
			applied, _ := s.Applied()
			sites = append(sites, crashSite{label: label, dir: copyFiles(t, s.dir), applied: applied, least: synced})
		}
	}
	s = newMember(t, state.Config{FlushEvery: time.Hour, FailPoint: point, CacheBytes: 10000, RingBytes: 10000})
	s.Tighten(1<<20, 4<<20, 100<<10, 8<<10)
	g := &generator{Rand: rand.New(rand.NewPCG(1, 3))}
	for step := range 1500 {
		g.revision, _ = s.Revision()
		r := g.request()
		if r.Put != nil {
			r.Put.Value = bytes.Repeat(r.Put.Value, 200)
		}
		_, _ = s.do(r)
		var err error
		switch {
		case step%300 == 299:
			_, err = s.Snapshot(t.Context(), filepath.Join(t.TempDir(), "snapshot"))
		case step%290 == 289:
			err = s.Defragment(t.Context())
		case step%70 == 69:
			synced, _, _, err = s.Sync(t.Context())
		case step%11 == 10:
			err = s.Tend()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, a := range s.Alarms() {
		s.must(&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.MemberID, Alarm: a.Alarm}})
	}
	s.must(put("last", "one"))
	s.must(del("\x00", "\x00"))
	revision, _ := s.Revision()
	s.must(compact(revision))
	for range 2 {
		if err := s.Tend(); err != nil {
			t.Fatal(err)
		}
	}
	want := s.hash()
	for _, label := range []string{
		"state:flush:begin", "state:flush:rows", "state:flush:commit", "state:flush:done", "state:sweep:begin", "state:sweep:commit", "state:sweep:done",
		"state:vacuum", "state:checkpoint:begin", "state:checkpoint:done", "state:snapshot:begin", "state:snapshot:written",
		"state:defragment:begin", "state:defragment:written",
	} {
		if seen[label] == 0 {
			t.Errorf("the run never came by %s", label)
		}
	}
	t.Logf("%d crashes, points passed: %v", len(sites), seen)
	for _, site := range sites {
		again := open(t, state.Config{Dir: site.dir, FlushEvery: time.Hour})
		if again.index > site.applied || again.index < site.least {
			t.Errorf("%s: the file is at %d, applied were %d, synced %d", site.label, again.index, site.applied, site.least)
		}
		if _, err := again.Apply(s.log); err != nil {
			t.Fatal(err)
		}
		if got := again.hash(); got != want {
			t.Errorf("%s: hash %x, want %x", site.label, got, want)
		}
		if err := again.Tend(); err != nil {
			t.Error(err)
		}
		if got := again.hash(); got != want {
			t.Errorf("%s, swept: hash %x, want %x", site.label, got, want)
		}
		_ = again.Close(context.Background())
	}
}

// TestCrashInstall takes the files at every step of an installation: each is the old state or the new one.
func TestCrashInstall(t *testing.T) {
	donor := newMember(t, state.Config{})
	for i := range 200 {
		donor.must(put(fmt.Sprint("k", i), strings.Repeat("new", i)))
	}
	snapshot := filepath.Join(t.TempDir(), "snapshot")
	if _, err := donor.Snapshot(t.Context(), snapshot); err != nil {
		t.Fatal(err)
	}
	var dirs []string
	var labels []string
	var s *member
	s = newMember(t, state.Config{FlushEvery: time.Hour, FailPoint: func(label string) {
		if strings.HasPrefix(label, "state:install") {
			dirs, labels = append(dirs, copyFiles(t, s.dir)), append(labels, label)
		}
	}})
	for i := range 100 {
		s.must(put(fmt.Sprint("old", i), "old"))
	}
	if _, _, _, err := s.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.must(put("unflushed", "old"))
	old := s.log
	if err := s.Install(t.Context(), snapshot); err != nil {
		t.Fatal(err)
	}
	if len(labels) != 6 {
		t.Errorf("points %q", labels)
	}
	marked := false
	for i, dir := range dirs {
		marked = marked || labels[i] == "state:install:marked"
		again := open(t, state.Config{Dir: dir})
		want, index := donor.get("k199"), uint64(200)
		if !marked {
			want, index = "-", 100
		}
		if got := again.get("k199"); got != want || again.index != index {
			t.Errorf("%s: %.10s at index %d", labels[i], got, again.index)
		}
		if !marked {
			if _, err := again.Apply(old); err != nil || again.get("unflushed") == "-" {
				t.Errorf("%s: replay: %v", labels[i], err)
			}
		}
		if again.Identity().MemberID != 7 {
			t.Errorf("%s: identity %+v", labels[i], again.Identity())
		}
	}
}

// TestPowerCut loses what was not synced: the end of the write-ahead log is cut off, or holds something else.
func TestPowerCut(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 7))
	s := newMember(t, state.Config{FlushEvery: time.Hour})
	wal := func(dir string) string { return filepath.Join(dir, "state.db-wal") }
	var synced uint64
	var safe int64
	for round := range 30 {
		for i := range 20 {
			s.must(put(fmt.Sprint("k", i%7), strings.Repeat("x", random.IntN(500))))
			if i%6 == 5 {
				if err := s.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		if round%5 == 0 {
			var err error
			if synced, _, _, err = s.Sync(t.Context()); err != nil {
				t.Fatal(err)
			}
			safe = size(t, wal(s.dir))
		}
		dir := copyFiles(t, s.dir)
		data, err := os.ReadFile(wal(dir))
		if err != nil {
			t.Fatal(err)
		}
		if cut := int(safe) + random.IntN(len(data)-int(safe)+1); round%2 == 0 {
			data = data[:cut]
		} else {
			for i := cut; i < len(data); i++ {
				data[i] = byte(random.Uint32())
			}
		}
		if err := os.WriteFile(wal(dir), data, 0o600); err != nil {
			t.Fatal(err)
		}
		again := open(t, state.Config{Dir: dir, FlushEvery: time.Hour})
		if again.index < synced || again.index > s.index {
			t.Fatalf("at %d, synced %d, applied %d", again.index, synced, s.index)
		}
		if _, err := again.Apply(s.log); err != nil {
			t.Fatal(err)
		}
		if got, want := again.hash(), s.hash(); got != want {
			t.Fatalf("hash %x, want %x", got, want)
		}
		_ = again.Close(context.Background())
	}
}

func size(t *testing.T, path string) int64 {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}

// TestDiskFull goes on in memory while nothing can be written, holds commands back at the bound, and catches up by itself.
func TestDiskFull(t *testing.T) {
	s := newMember(t, state.Config{FlushEvery: 10 * time.Millisecond})
	s.Tighten(100<<10, 1<<20, 4<<20, 32<<20)
	value := strings.Repeat("x", 10000)
	s.must(put("a", value))
	if err := s.LimitFile(20); err != nil {
		t.Fatal(err)
	}
	held := make(chan struct{})
	go func() {
		defer close(held)
		for i := range 200 {
			s.must(put(fmt.Sprint("k", i), value))
			if i == 50 { // the small tables wait as well
				s.must(&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 5, TTL: 60}})
				s.must(&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 4, Alarm: 7}}) // of a kind that stops nothing
				s.must(&pb.InternalRaftRequest{ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.6.0"}})
				s.must(&pb.InternalRaftRequest{ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{Member_ID: 7, MemberAttributes: &membershippb.Attributes{Name: "new"}}})
			}
		}
	}()
	await(t, "Apply is held back", func() bool { return s.Status().UnflushedBytes >= 1<<20 && s.Status().FlushErr != nil })
	status := s.Status()
	if status.FlushErr == nil || status.Failed != nil {
		t.Errorf("status %+v", status)
	}
	select {
	case <-held:
		t.Fatal("all commands were applied")
	case <-time.After(50 * time.Millisecond):
	}
	if got := s.get("k5"); len(got) < 10000 {
		t.Error("k5 can not be read")
	}
	if _, _, _, err := s.Sync(t.Context()); err == nil {
		t.Error("Sync claims to have written it")
	}
	copied := open(t, state.Config{Dir: copyFiles(t, s.dir)})
	if copied.index > status.AppliedIndex {
		t.Error("the file is ahead")
	}
	if err := s.LimitFile(0); err != nil {
		t.Fatal(err)
	}
	<-held
	want := describe(t, s.store)
	await(t, "the file holds everything", func() bool { return s.Status().FlushedIndex == s.index })
	if err := s.Status().FlushErr; err != nil {
		t.Error(err)
	}
	s.store = s.reopen()
	if got := describe(t, s.store); got != want {
		t.Errorf("after a restart it is another state")
	}
}

// TestFullDiskIsNotAskedByEveryCommand: with much to write each command asks for a flush. While the disk is full, one attempt a second is enough.
func TestFullDiskIsNotAskedByEveryCommand(t *testing.T) {
	var tries atomic.Int32
	s := newMember(t, state.Config{FlushEvery: time.Hour, FailPoint: func(label string) {
		if label == "state:flush:begin" {
			tries.Add(1)
		}
	}})
	s.Tighten(10<<10, 64<<20, 4<<20, 32<<20)
	if err := s.LimitFile(10); err != nil {
		t.Fatal(err)
	}
	value := strings.Repeat("x", 10000)
	for i := 0; s.Status().FlushErr == nil; i++ {
		s.must(put(fmt.Sprint("k", i), value))
	}
	began, before := time.Now(), tries.Load()
	for i := range 500 {
		s.must(put(fmt.Sprint("more", i), value))
		runtime.Gosched()
	}
	if n, most := tries.Load()-before, int32(time.Since(began)/time.Second)+1; n > most {
		t.Errorf("%d attempts in %s, want at most %d", n, time.Since(began), most)
	}
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain: %s", what)
		}
		time.Sleep(time.Millisecond)
	}
}

// TestRot changes bytes of the file. Whatever is read then is right, or the damage is reported.
func TestRot(t *testing.T) {
	s := newMember(t, state.Config{})
	lease := int64(5)
	s.must(&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: lease, TTL: 60}})
	s.must(&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 3, Alarm: pb.AlarmType_CORRUPT}})
	s.must(&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: 3, Alarm: pb.AlarmType_CORRUPT}})
	if err := s.ApplyMembers(s.index+1, 1, state.Change{Remove: []uint64{1234}}, raftpb.ConfState{Voters: []uint64{7}}); err != nil {
		t.Fatal(err)
	}
	s.index++
	for i := range 150 {
		s.must(put(fmt.Sprint("key", i%100), strings.Repeat(fmt.Sprint(i), i*20)))
	}
	s.must(compact(60))
	want := describe(t, s.store)
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile(filepath.Join(s.dir, "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(5, 5))
	found, saved := 0, 0
	const rounds = 210
	for round := range rounds {
		data := bytes.Clone(file)
		at := random.IntN(len(data))
		switch round % 3 {
		case 0:
			data[at] ^= 1 << random.IntN(8)
		case 1:
			copy(data[at:], make([]byte, 512))
		case 2:
			page, other := at/4096*4096, random.IntN(len(data)/4096)*4096
			copy(data[page:page+4096], file[other:other+4096])
		}
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "state.db"), data, 0o600); err != nil {
			t.Fatal(err)
		}
		again, err := state.Open(t.Context(), state.Config{Dir: dir}, quiet())
		anew := errors.Is(err, state.ErrSalvageable)
		if anew {
			saved++
			again, err = state.Open(t.Context(), state.Config{Dir: dir, Salvage: true}, quiet())
			if err != nil {
				t.Errorf("round %d, byte %d: not saved: %v", round, at, err)
			}
		}
		if err == nil {
			var got string
			lost := again.Status().Damage
			got, err = tryDescribe(t, again)
			if anew && err != nil && lost == nil {
				t.Errorf("round %d, byte %d: the new file does not say what it lacks: %v", round, at, err)
			}
			if err == nil && got != want {
				t.Fatalf("round %d, byte %d: a wrong answer\n got %s\nwant %s", round, at, got, want)
			}
			_ = again.Close(context.Background())
		}
		if err != nil {
			found++
			if !errors.Is(err, state.ErrDamaged) && !errors.Is(err, state.ErrNewer) {
				t.Errorf("round %d, byte %d: %v", round, at, err)
			}
			if remedy.Of(err) == "" {
				t.Errorf("%v: no remedy", err)
			}
		}
	}
	t.Logf("%d of %d changes were found, the others did not matter; %d files were made anew", found, rounds, saved)
	if found < rounds/4 {
		t.Errorf("only %d of %d changes were found", found, rounds)
	}
}

func describe(t *testing.T, s *store) string {
	t.Helper()
	text, err := tryDescribe(t, s.State)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// tryDescribe says everything that a state holds.
func tryDescribe(t *testing.T, s *state.State) (string, error) {
	t.Helper()
	resp, err := s.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		return "", err
	}
	hash, compacted, current, err := s.HashKV(t.Context(), 0)
	if err != nil {
		return "", err
	}
	index, term := s.Applied()
	return fmt.Sprint(resp, hash, compacted, current, index, term, s.Leases(), s.Members(), new(s.ConfState()), s.Identity(), s.Alarms(), s.Removed(1234), s.ClusterVersion()), nil
}

// One full disk is like one dead box. Two of three, or those of a half of a joint change, leave nobody who could store what is confirmed.
func TestFullDisksOfAMinority(t *testing.T) {
	s := newStore(t, state.Config{})
	members := func(cs raftpb.ConfState) {
		t.Helper()
		s.index++
		if err := s.ApplyMembers(s.index, 1, state.Change{}, cs); err != nil {
			t.Fatal(err)
		}
	}
	alarm := func(action pb.AlarmRequest_AlarmAction, ids ...uint64) {
		for _, id := range ids {
			s.must(&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: action, MemberID: id, Alarm: pb.AlarmType_NOSPACE}})
		}
	}
	for _, step := range []struct {
		name    string
		cs      raftpb.ConfState
		without []uint64 // room
		full    bool
	}{
		{"one of one", raftpb.ConfState{Voters: []uint64{1}}, []uint64{1}, true},
		{"one of three", raftpb.ConfState{Voters: []uint64{1, 2, 3}}, []uint64{2}, false},
		{"two of three", raftpb.ConfState{Voters: []uint64{1, 2, 3}}, []uint64{2, 3}, true},
		{"a learner", raftpb.ConfState{Voters: []uint64{1}, Learners: []uint64{2}}, []uint64{2}, false},
		{"somebody who has left", raftpb.ConfState{Voters: []uint64{1}}, []uint64{9}, false},
		{"one of two that leave, of three that come", raftpb.ConfState{Voters: []uint64{1, 2, 3}, VotersOutgoing: []uint64{1, 2}}, []uint64{2}, true},
		{"two of five", raftpb.ConfState{Voters: []uint64{1, 2, 3, 4, 5}}, []uint64{2, 3}, false},
	} {
		t.Run(step.name, func(t *testing.T) {
			members(step.cs)
			alarm(pb.AlarmRequest_ACTIVATE, step.without...)
			_, err := s.do(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k"), Value: []byte("v")}})
			if errors.Is(err, state.ErrNoSpace) != step.full {
				t.Errorf("a write: %v", err)
			}
			alarm(pb.AlarmRequest_DEACTIVATE, step.without...)
		})
	}
}
