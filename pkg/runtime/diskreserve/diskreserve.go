// Package diskreserve keeps a little of containerd's disk back, so that containerd can record an exit on a full disk.
//
// containerd reports a container as running until it has written the exit to a new file. Without a free block and inode,
// a dead database therefore stays Running and Ready, and is not replaced. The reserve is many small files, and one is
// deleted for each exit: whatever has filled the disk would at once take a reserve that was released as a whole.
package diskreserve

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/loop"
)

const (
	slices, sliceBytes = 256, 64 << 10
	// retriesFor covers containerd's first retries, after 1, 3 and 7 s, in case another writer took the room.
	retriesFor  = 8 * time.Second
	retryEvery  = time.Second
	refillEvery = time.Minute
)

// Reserve is the component.
type Reserve struct {
	Dir    string // on the file system of containerd's root
	Socket string // containerd's
	Log    *slog.Logger
}

// Name implements run.Component.
func (*Reserve) Name() string { return "disk-reserve" }

// Run implements run.Component.
func (r *Reserve) Run(ctx context.Context, ready func()) error {
	ready()
	exits, watching := make(chan struct{}, 1), make(chan error, 1)
	go func() { watching <- watchExits(ctx, r.Socket, func() { loop.Wake(exits) }) }()
	var lastExit time.Time
	for pause := time.Duration(0); ; {
		select {
		case err := <-watching:
			return err
		case <-exits:
			lastExit = time.Now()
		case <-time.After(pause):
		}
		recording := time.Since(lastExit) < retriesFor
		low, err := r.adjust(recording)
		if err != nil {
			r.Log.Warn("the runtime may be unable to record an exit on a full disk", "err", err)
		}
		pause = refillEvery
		if recording && low {
			pause = retryEvery
		}
	}
}

// adjust releases a slice if an exit has to be recorded on a full disk, and refills the reserve when there is room.
// low is true while there is too little room to refill.
func (r *Reserve) adjust(recording bool) (low bool, err error) {
	var disk unix.Statfs_t
	err = unix.Statfs(filepath.Dir(r.Dir), &disk)
	if err != nil {
		return false, fmt.Errorf("read the free space: %w", err)
	}
	available, countsInodes := disk.Bavail*uint64(disk.Bsize), disk.Files > 0 //nolint:gosec // block sizes are positive
	if available > 8*slices*sliceBytes && (!countsInodes || disk.Ffree > 8*slices) {
		return false, r.refill()
	}
	if !recording {
		return true, nil
	}
	room := r.hasRoom()
	if room {
		return true, nil
	}
	return true, r.release()
}

// hasRoom tries, because statfs does not say how much of the file system's own reserve root may use.
func (r *Reserve) hasRoom() bool {
	probe := filepath.Join(r.Dir, "probe")
	err := allocate(probe, sliceBytes/4)
	_ = os.Remove(probe) // may not have been created
	return !errors.Is(err, unix.ENOSPC) && !errors.Is(err, unix.EDQUOT)
}

func (r *Reserve) slice(i int) string { return filepath.Join(r.Dir, strconv.Itoa(i)) }

func (r *Reserve) release() error {
	for i := slices - 1; i >= 0; i-- {
		err := os.Remove(r.slice(i))
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.New("the disk is full, and the reserve is used up")
}

// refill allocates blocks without writing them. A power cut may leave empty slices, which the next call completes.
func (r *Reserve) refill() error {
	err := os.MkdirAll(r.Dir, 0o700)
	if err != nil {
		return fmt.Errorf("reserve disk space: %w", err)
	}
	for i := range slices {
		if info, err := os.Stat(r.slice(i)); err == nil && info.Size() == sliceBytes {
			continue
		}
		err = allocate(r.slice(i), sliceBytes)
		if err != nil {
			return fmt.Errorf("reserve disk space: %w", err)
		}
	}
	return nil
}

func allocate(path string, size int64) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	err = unix.Fallocate(int(file.Fd()), 0, 0, size)
	if errors.Is(err, unix.EOPNOTSUPP) {
		_, err = file.Write(make([]byte, size))
	}
	return errors.Join(err, file.Close())
}
