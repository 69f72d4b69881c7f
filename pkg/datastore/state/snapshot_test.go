package state_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// makeSnapshot returns the bytes of a small one.
func makeSnapshot(t testing.TB) []byte {
	t.Helper()
	s := newStore(t, state.Config{FlushEvery: time.Hour})
	s.must(&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 5, TTL: 60}})
	for i := range 20 {
		s.must(put(fmt.Sprint("k", i%7), fmt.Sprint(i)))
	}
	s.must(compact(9))
	path := filepath.Join(t.TempDir(), "snapshot")
	if _, err := s.Snapshot(t.Context(), path); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// FuzzVerifySnapshot gives it anything: no panic, and what it accepts can be installed and read.
func FuzzVerifySnapshot(f *testing.F) {
	good := makeSnapshot(f)
	f.Add(good)
	f.Add(good[:4096])
	f.Add([]byte("SQLite format 3\x00"))
	f.Add(bytes.Replace(good, []byte("k3"), []byte("k4"), -1))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir := t.TempDir()
		path := filepath.Join(dir, "snapshot")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		if _, err := state.VerifySnapshot(ctx, path); err != nil {
			if errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			return
		}
		s := newStore(t, state.Config{Dir: t.TempDir()})
		if err := s.Install(ctx, path); err != nil {
			t.Fatal(err)
		}
		describe(t, s)
	})
}

func TestForeignSnapshots(t *testing.T) {
	good := makeSnapshot(t)
	for _, row := range []struct {
		name   string
		change func(path string) error
		want   error
	}{
		{"as it is", func(string) error { return nil }, nil},
		{"a trigger", statement("CREATE TRIGGER x AFTER INSERT ON log BEGIN DELETE FROM log; END"), state.ErrDamaged},
		{"another view", statement("DROP VIEW history; CREATE VIEW history AS SELECT 1"), state.ErrDamaged},
		{"a row too few", statement("DELETE FROM log WHERE id = (SELECT max(id) FROM log)"), state.ErrDamaged},
		{"a changed value", statement("UPDATE log SET value = x'00' WHERE id = (SELECT max(id) FROM log)"), state.ErrDamaged},
		{"a changed key", statement("UPDATE log SET key = x'6b' WHERE id = (SELECT max(id) FROM log)"), state.ErrDamaged},
		{"a lease too few", statement("DELETE FROM lease"), state.ErrDamaged},
		{"another revision", statement("UPDATE meta SET revision = revision + 1"), state.ErrDamaged},
		{"no meta", statement("DELETE FROM meta"), state.ErrDamaged},
		{"newer", statement("PRAGMA user_version = 99"), state.ErrNewer},
		{"of another program", statement("PRAGMA application_id = 1"), state.ErrDamaged},
		{"of another group", statement("UPDATE meta SET cluster_id = 98, sum = 0"), state.ErrDamaged},
		{"cut", func(path string) error { return os.Truncate(path, 8192) }, state.ErrDamaged},
		{"longer", func(path string) error { return os.Truncate(path, int64(len(good))+4096) }, state.ErrDamaged},
		{"empty", func(path string) error { return os.Truncate(path, 0) }, state.ErrDamaged},
		{"missing", os.Remove, fs.ErrNotExist},
	} {
		t.Run(row.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "snapshot")
			if err := os.WriteFile(path, good, 0o600); err != nil {
				t.Fatal(err)
			}
			if err := row.change(path); err != nil {
				t.Fatal(err)
			}
			s := newStore(t, state.Config{})
			s.must(put("own", "1"))
			err := s.Install(t.Context(), path)
			if !errors.Is(err, row.want) {
				t.Errorf("%v, want %v", err, row.want)
			}
			if got := s.get("own"); (got == "-") != (row.want == nil) {
				t.Errorf("own is %s", got)
			}
			if err := s.trySync(); err != nil {
				t.Error(err)
			}
		})
	}
}

func statement(text string) func(path string) error {
	return func(path string) error {
		db, err := sql.Open("sqlite", path)
		if err != nil {
			return err
		}
		_, err = db.Exec(text)
		return errors.Join(err, db.Close())
	}
}

// trySync tells only whether it works.
func (s *store) trySync() error {
	_, _, _, err := s.Sync(s.t.Context())
	return err
}

func TestInstallRefusesOtherGroup(t *testing.T) {
	path := filepath.Join(t.TempDir(), "snapshot")
	if err := os.WriteFile(path, makeSnapshot(t), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		group uint64
		taken bool
	}{{98, false}, {0, true}} {
		dir := t.TempDir()
		if err := state.Init(t.Context(), dir, state.Identity{ClusterID: row.group, MemberID: 5}, nil, raftpb.ConfState{}); err != nil {
			t.Fatal(err)
		}
		s := open(t, state.Config{Dir: dir})
		if err := s.Install(t.Context(), path); (err == nil) != row.taken {
			t.Errorf("group %d: %v", row.group, err)
		}
		if index, _ := s.Applied(); (index > 0) != row.taken || row.taken && s.Identity().ClusterID != 99 {
			t.Errorf("group %d: applied %d, %+v", row.group, index, s.Identity())
		}
	}
}

func TestInstallRefusesOlder(t *testing.T) {
	path := filepath.Join(t.TempDir(), "snapshot")
	if err := os.WriteFile(path, makeSnapshot(t), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newStore(t, state.Config{})
	for range 50 {
		s.must(put("own", "1"))
	}
	if err := s.Install(t.Context(), path); err == nil || s.get("own") == "-" {
		t.Errorf("%v", err)
	}
}

func TestRecover(t *testing.T) {
	s := newStore(t, state.Config{})
	other := &pb.Member{ID: 8, Name: "b"}
	if err := s.ApplyMembers(1, 1, state.Change{Set: []*pb.Member{other}}, raftpb.ConfState{Voters: []uint64{7, 8}}); err != nil {
		t.Fatal(err)
	}
	s.index = 1
	s.must(put("a", "1"))
	s.must(put("a", "2"))
	s.must(put("b", "3"))
	s.must(del("b", ""))
	if err := state.Recover(t.Context(), s.dir, 100, 70, 1000); !errors.Is(err, state.ErrInUse) {
		t.Errorf("while it is open: %v", err)
	}
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := state.Recover(t.Context(), s.dir, 100, 7, 1000); err == nil {
		t.Error("an ID was taken again")
	}
	if err := state.Recover(t.Context(), s.dir, 100, 70, 1000); err != nil {
		t.Fatal(err)
	}
	s = open(t, s.cfg)
	if rev, compacted := s.Revision(); rev != 1005 || compacted != 1005 {
		t.Errorf("revision %d, compacted %d", rev, compacted)
	}
	if id := s.Identity(); id != (state.Identity{ClusterID: 100, MemberID: 70}) {
		t.Errorf("identity %+v", id)
	}
	members := s.Members()
	if len(members) != 1 || members[0].ID != 70 || members[0].Name != "a" || !s.Removed(7) || !s.Removed(8) || s.Removed(70) {
		t.Errorf("members %v", members)
	}
	if cs := s.ConfState(); len(cs.Voters) != 1 || cs.Voters[0] != 70 {
		t.Errorf("configuration %v", cs)
	}
	if index, _ := s.Applied(); index != 5 || s.get("a") != "2@3/2/2" || s.get("b") != "-" {
		t.Errorf("index %d, a %s, b %s", index, s.get("a"), s.get("b"))
	}
	if _, _, err := s.Events(t.Context(), 4, []byte{0}, []byte{0}, 0); !errors.Is(err, state.ErrCompacted) {
		t.Errorf("a watch goes on over the gap: %v", err)
	}
	s.must(put("a", "3"))
	if got := s.get("a"); got != "3@1006/2/3" {
		t.Errorf("a is %s", got)
	}
}

// A copy must not take the space that the log needs.
func TestSnapshotLeavesRoom(t *testing.T) {
	needtest.Mounts(t)
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=16m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(disk, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	s := newStore(t, state.Config{})
	s.must(put("a", "1"))
	if _, err := s.Snapshot(t.Context(), filepath.Join(disk, "snapshot")); !errors.Is(err, unix.ENOSPC) || remedy.Of(err) == "" {
		t.Errorf("a snapshot on a disk that is nearly full: %v", err)
	}
	if left, err := os.ReadDir(disk); err != nil || len(left) > 0 {
		t.Errorf("%v is left, %v", left, err)
	}
	s.must(put("a", "2")) // the state goes on
}
