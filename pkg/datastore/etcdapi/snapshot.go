package etcdapi

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const snapshotChunk = 64 << 10 // bytes of a piece of a snapshot

// SnapshotFolder begins the names of folders in Deps.TempDir that hold a copy of the state while it is sent; of no use after a restart.
const SnapshotFolder = "client-snapshot-"

// Snapshot implements pb.MaintenanceServer: it sends a consistent copy of the state's file, and its SHA-256 at the end. etcdctl
// recognises that by the size: a multiple of 512, and 32. The file is SQLite's, which etcd's own tools cannot restore.
func (s *maintenanceServer) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	select { // one at a time: each is as large as the state
	case s.copying <- struct{}{}:
		defer func() { <-s.copying }()
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
	folder, err := os.MkdirTemp(s.TempDir, SnapshotFolder)
	if err != nil {
		return toGRPC(fmt.Errorf("make a directory for a snapshot: %w", err))
	}
	defer os.RemoveAll(folder)
	began := time.Now()
	path := filepath.Join(folder, "state.db")
	meta, err := s.State.Snapshot(stream.Context(), path)
	if err != nil {
		return toGRPC(err)
	}
	size, err := sendSnapshot(path, stream)
	if err != nil {
		return toGRPC(err)
	}
	s.Log.Info("snapshot sent to a client", "bytes", size, "index", meta.GetIndex(), "took", time.Since(began).Round(time.Millisecond))
	return nil
}

func sendSnapshot(path string, stream pb.Maintenance_SnapshotServer) (size int64, err error) {
	file, err := os.Open(path) // a copy: SQLite has no locks on it
	if err != nil {
		return 0, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}
	size = info.Size()
	sum := sha256.New()
	buf := make([]byte, snapshotChunk)
	for left := size; left > 0; {
		n, err := io.ReadFull(file, buf[:min(left, snapshotChunk)])
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return 0, fmt.Errorf("the snapshot is shorter than %d bytes", size)
		}
		if err != nil {
			return 0, err
		}
		sum.Write(buf[:n])
		left -= int64(n)
		// The message is encoded before Send returns, so that buf can be used again.
		if err := stream.Send(&pb.SnapshotResponse{RemainingBytes: uint64(left), Blob: buf[:n], Version: storageVersion}); err != nil {
			return 0, err
		}
	}
	return size, stream.Send(&pb.SnapshotResponse{Blob: sum.Sum(nil), Version: storageVersion})
}

// removeOldSnapshots removes what was left when the process ended while it sent a snapshot.
func removeOldSnapshots(dir string) error {
	left, err := filepath.Glob(filepath.Join(dir, SnapshotFolder+"*"))
	for _, folder := range left {
		err = errors.Join(err, os.RemoveAll(folder))
	}
	return err
}
