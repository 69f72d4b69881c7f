package datastore

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// saved writes a snapshot of a member with one key, as `snapshot save` does.
func saved(t *testing.T) string {
	t.Helper()
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "saved")
	me := []*etcdserverpb.Member{{ID: 1, Name: "n1"}}
	if err := state.Init(t.Context(), dir, state.Identity{ClusterID: 7, MemberID: 1}, me, raftpb.ConfState{Voters: []uint64{1}}); err != nil {
		t.Fatal(err)
	}
	st, err := state.Open(t.Context(), state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close(t.Context())
	put := &etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("/a"), Value: []byte("1")}}
	if _, err := st.Apply([]state.Command{{Index: 1, Term: 1, Request: put}}); err != nil {
		t.Fatal(err)
	}
	if _, err := st.Snapshot(t.Context(), file); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(data)
	if err := os.WriteFile(file, append(data, sum[:]...), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// Who restores a snapshot says of which group it was, by what is in the file.
func TestASnapshotKnowsItsGroup(t *testing.T) {
	if group, index, term, err := SnapshotOrigin(t.Context(), saved(t)); group != 7 || index != 1 || term != 1 || err != nil {
		t.Errorf("group %d, entry %d of term %d, %v", group, index, term, err)
	}
}

// TestRestoreInterrupted runs a restore again on what power has left after each of its steps.
func TestRestoreInterrupted(t *testing.T) {
	file, left := saved(t), map[string]string{}
	dir := filepath.Join(t.TempDir(), "new")
	_, err := restoreSteps(t.Context(), dir, file, "m", "", func(label string) {
		left[label] = t.TempDir()
		if err := os.CopyFS(left[label], os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
	})
	if err != nil || len(left) != 4 {
		t.Fatalf("%v, steps %v", err, left)
	}
	for label, dir := range left {
		t.Run(label, func(t *testing.T) {
			s := New(Config{Name: "m", Dir: dir}, slog.New(slog.DiscardHandler))
			if label != "placed" { // a member must not begin with nothing where somebody wanted a restore
				if err := s.prepare(t.Context()); err == nil || remedy.Of(err) == "" {
					t.Errorf("a start on half a restore: %v", err)
				}
			}
			if revision, err := Restore(t.Context(), dir, file, "m", ""); err != nil || revision <= RevisionBump {
				t.Fatalf("again: revision %d, %v", revision, err)
			}
			if _, err := os.Stat(restoringDir(dir)); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("what it was made of is still there: %v", err)
			}
			if _, err := Restore(t.Context(), dir, file, "m", ""); err == nil {
				t.Error("a finished restore was replaced")
			}
			if err := s.prepare(t.Context()); err != nil {
				t.Fatal(err)
			}
			st, err := state.Open(t.Context(), state.Config{Dir: dir}, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			defer st.Close(t.Context())
			if got, err := st.Range(t.Context(), &etcdserverpb.RangeRequest{Key: []byte("/a")}); err != nil || len(got.Kvs) != 1 {
				t.Errorf("the key: %v, %v", got, err)
			}
		})
	}
}
