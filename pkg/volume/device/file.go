package device

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/volume/device/loop"
)

const fileNode = fuse.FUSE_ROOT_ID + 1

// fileSystem is a directory in which every name is the volume, so that the client can choose the name that the kernel
// shows for the loop device.
type fileSystem struct {
	fuse.RawFileSystem
	volume     Volume
	log        *slog.Logger
	lastLogged atomic.Int64 // Unix time in minutes
}

func newFileSystem(volume Volume, log *slog.Logger) *fileSystem {
	return &fileSystem{RawFileSystem: fuse.NewDefaultRawFileSystem(), volume: volume, log: log}
}

func (f *fileSystem) attributes(node uint64) fuse.Attr {
	if node != fileNode {
		return fuse.Attr{Ino: node, Mode: unix.S_IFDIR | 0o700, Nlink: 2}
	}
	return fuse.Attr{Ino: node, Mode: unix.S_IFREG | 0o600, Nlink: 1, Size: uint64(f.volume.Size()), Blksize: loop.BlockBytes}
}

func (f *fileSystem) Lookup(_ <-chan struct{}, _ *fuse.InHeader, _ string, out *fuse.EntryOut) fuse.Status {
	out.NodeId, out.Attr = fileNode, f.attributes(fileNode)
	return fuse.OK
}

// GetAttr lets the kernel cache nothing, so that it sees growth whenever it asks. Direct I/O does not ask.
func (f *fileSystem) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.Attr = f.attributes(in.NodeId)
	return fuse.OK
}

// StatFs tells the loop driver the granularity of discards.
func (f *fileSystem) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	out.Bsize, out.Frsize, out.NameLen = loop.BlockBytes, loop.BlockBytes, unix.NAME_MAX
	return fuse.OK
}

func (f *fileSystem) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_NOFLUSH | fuse.FOPEN_PARALLEL_DIRECT_WRITES
	return fuse.OK
}

func (f *fileSystem) Read(_ <-chan struct{}, in *fuse.ReadIn, buffer []byte) (fuse.ReadResult, fuse.Status) {
	if !f.valid(in.Offset, uint64(in.Size)) {
		return nil, fuse.EINVAL
	}
	buffer = buffer[:in.Size]
	if _, err := f.volume.ReadAt(buffer, int64(in.Offset)); err != nil {
		return nil, f.status("read", err)
	}
	return fuse.ReadResultData(buffer), fuse.OK
}

func (f *fileSystem) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	if !f.valid(in.Offset, uint64(len(data))) {
		return 0, fuse.EINVAL
	}
	n, err := f.volume.WriteAt(data, int64(in.Offset))
	return uint32(n), f.status("write", err)
}

func (f *fileSystem) Fsync(_ <-chan struct{}, _ *fuse.FsyncIn) fuse.Status {
	return f.status("flush", f.volume.Flush())
}

// Fallocate is how the loop driver passes on discards and writes of zeros.
func (f *fileSystem) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	if in.Mode&(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_ZERO_RANGE) == 0 || !f.valid(in.Offset, in.Length) {
		return fuse.EINVAL
	}
	return f.status("discard", f.volume.Discard(int64(in.Offset), int64(in.Length)))
}

func (f *fileSystem) valid(offset, length uint64) bool {
	size := uint64(f.volume.Size())
	return (offset|length)%loop.BlockBytes == 0 && offset <= size && length <= size-offset
}

// status turns every error into EIO. Other codes are dangerous: after ENOSYS the kernel reports later flushes as done
// without sending them, and the loop driver takes EINVAL from a flush for success.
func (f *fileSystem) status(operation string, err error) fuse.Status {
	if err == nil {
		return fuse.OK
	}
	if minute := time.Now().Unix() / 60; f.lastLogged.Swap(minute) != minute {
		f.log.Error("I/O error on the device", "operation", operation, "err", err)
	}
	return fuse.EIO
}
