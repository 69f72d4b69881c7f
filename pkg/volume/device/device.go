// Package device serves a volume as the one file of a FUSE file system. Package loop puts a block device on that file.
//
// The process that serves the file must never use it, nor the loop device, nor hold a mount of what is on it. When a
// process dies, the kernel closes its files and releases its mounts before it notices that /dev/fuse is closed; a
// request made on the way would wait for the dead process for ever. So another process mounts the file system and
// passes the connection here. This package is kept out of atoll itself because go-fuse opens descriptors when it is
// initialised.
package device

import (
	"fmt"
	"log/slog"
	"strconv"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/atollhq/atoll/pkg/volume/device/loop"
)

// Volume is the content of a device. Its methods are called concurrently, with offsets and lengths that are multiples
// of 4 KiB, and must not keep the buffers.
type Volume interface {
	ReadAt(p []byte, offset int64) (int, error)
	WriteAt(p []byte, offset int64) (int, error)
	// Discard makes a range read as zeros.
	Discard(offset, length int64) error
	// Flush makes every write and discard that has returned durable.
	Flush() error
	Size() int64
}

// maxRequests bounds the requests in progress, each of which may hold a thread and a buffer of loop.MaxRequestBytes.
const maxRequests = 8

// Serve answers the requests of a FUSE connection until the kernel has released the file, which happens when the loop
// device has lost its last user. It takes ownership of the descriptor.
func Serve(connection int, volume Volume, log *slog.Logger) error {
	server, err := fuse.NewServer(newFileSystem(volume, log), "/dev/fd/"+strconv.Itoa(connection), &fuse.MountOptions{
		MaxWrite:                loop.MaxRequestBytes,
		MaxBackground:           maxRequests,
		MaxInflightRequestBytes: (maxRequests + 2) * loop.MaxRequestBytes,
		DisableSplice:           true,
		DisableXAttrs:           true,
		Logger:                  slog.NewLogLogger(log.Handler(), slog.LevelWarn),
		// The default answers EIO and goes on, with whatever locks and half-made changes the panic has left in the
		// volume.
		PanicHandler: func(reason any) fuse.Status { panic(reason) },
	})
	if err != nil {
		return fmt.Errorf("start the FUSE server: %w", err)
	}
	server.Serve()
	return nil
}
