package disk_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/atollhq/atoll/pkg/datastore/group"
)

// TestLogIsReadFromTheDisk: after a sync that failed the kernel's memory has what the disk has not. A member that starts then must not go by it.
func TestLogIsReadFromTheDisk(t *testing.T) {
	_, dir := newDisk(t, 256) // the log allocates two files of 64 MiB
	store := group.NewWAL(filepath.Join(dir, "log"), slog.New(slog.DiscardHandler))
	log, err := store.Create([]byte("metadata"), raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(1))}, walpb.Snapshot{Index: new(uint64(1)), Term: new(uint64(1)), ConfState: &raftpb.ConfState{Voters: []uint64{1}}})
	if err != nil {
		t.Fatal(err)
	}
	for index := uint64(2); index < 5; index++ {
		value := bytes.Repeat([]byte{'a' + byte(index)}, 1000)
		if err := log.Save(raftpb.HardState{Term: new(uint64(1)), Commit: new(index - 1)}, []raftpb.Entry{{Term: new(uint64(1)), Index: new(index), Data: value}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := store.Read(); err != nil {
		t.Fatal(err)
	}
	forget(t, dir, bytes.Repeat([]byte{'c'}, 1000)) // the first of the values
	if _, err := store.Read(); !errors.Is(err, group.ErrDamaged) {
		t.Errorf("read from memory: %v", err)
	}
}

// forget makes some data on a disk as if it had never been written; what the file system has in memory stays.
func forget(t *testing.T, dir string, data []byte) {
	t.Helper()
	path := filepath.Join(filepath.Dir(dir), "image")
	image, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer image.Close()
	all, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(all, data)
	if at < 0 {
		t.Fatal("the data is not on the disk")
	}
	if _, err := image.WriteAt(make([]byte, len(data)), int64(at)); err != nil {
		t.Fatal(err)
	}
}
