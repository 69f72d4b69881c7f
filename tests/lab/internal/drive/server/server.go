// Package server serves the emulated drive of package drive.
package server

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/tests/lab/internal/drive"
)

const (
	fileNode   = fuse.FUSE_ROOT_ID + 1
	blockBytes = 4096
)

// Serve mounts the drive on dir, and serves the image until the process is killed. The process must have its own mount
// namespace. Like the lab's other helpers, Serve waits for a line on in, and then writes "ok" to out.
func Serve(in io.Reader, out io.WriteCloser, image, dir string) error {
	if _, err := bufio.NewReader(in).ReadString('\n'); err != nil {
		return errors.New("the command that starts the drive ended")
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("hide the drive from the host: %w", err)
	}
	file, err := os.OpenFile(image, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return err
	}
	fs := &fileSystem{RawFileSystem: fuse.NewDefaultRawFileSystem(), image: file, size: uint64(info.Size())}
	fs.changed.L = &fs.mu
	server, err := fuse.NewServer(fs, dir, &fuse.MountOptions{
		Name: "drive", DirectMountStrict: true, AllowOther: true, MaxWrite: 1 << 20, DisableSplice: true,
	})
	if err != nil {
		return fmt.Errorf("mount the drive: %w", err)
	}
	if _, err := fmt.Fprintln(out, "ok"); err != nil {
		return err
	}
	if err := out.Close(); err != nil {
		return err
	}
	server.Serve()
	return nil
}

type fileSystem struct {
	fuse.RawFileSystem
	image *os.File
	size  uint64
	queue sync.Mutex // a slow drive serves one request at a time

	mu      sync.Mutex
	changed sync.Cond
	fault   drive.Fault
}

// SetXAttr receives drive.Set.
func (f *fileSystem) SetXAttr(_ <-chan struct{}, _ *fuse.SetXAttrIn, _ string, value []byte) fuse.Status {
	var fault drive.Fault
	if err := json.Unmarshal(value, &fault); err != nil {
		return fuse.EINVAL
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault = fault
	f.changed.Broadcast()
	return fuse.OK
}

// admit delays a request as the fault demands, and reports whether the request may succeed.
func (f *fileSystem) admit(bytes int, flush bool) bool {
	f.queue.Lock()
	defer f.queue.Unlock()
	f.mu.Lock()
	for f.fault.Hang {
		f.changed.Wait()
	}
	fault := f.fault
	f.mu.Unlock()
	if flush {
		time.Sleep(fault.Flush)
	}
	if fault.BytesPerSecond > 0 {
		time.Sleep(time.Duration(bytes) * time.Second / time.Duration(fault.BytesPerSecond))
	}
	return !fault.Errors
}

func (f *fileSystem) attributes(node uint64) fuse.Attr {
	if node != fileNode {
		return fuse.Attr{Ino: node, Mode: unix.S_IFDIR | 0o700, Nlink: 2}
	}
	return fuse.Attr{Ino: node, Mode: unix.S_IFREG | 0o600, Nlink: 1, Size: f.size, Blksize: blockBytes}
}

func (f *fileSystem) Lookup(_ <-chan struct{}, _ *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if name != drive.File {
		return fuse.ENOENT
	}
	out.NodeId, out.Attr = fileNode, f.attributes(fileNode)
	return fuse.OK
}

func (f *fileSystem) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.Attr = f.attributes(in.NodeId)
	return fuse.OK
}

func (f *fileSystem) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	out.Bsize, out.Frsize, out.NameLen = blockBytes, blockBytes, unix.NAME_MAX
	return fuse.OK
}

func (f *fileSystem) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_NOFLUSH
	return fuse.OK
}

func (f *fileSystem) Read(_ <-chan struct{}, in *fuse.ReadIn, buffer []byte) (fuse.ReadResult, fuse.Status) {
	if !f.admit(int(in.Size), false) {
		return nil, fuse.EIO
	}
	n, err := f.image.ReadAt(buffer[:in.Size], int64(in.Offset))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fuse.EIO
	}
	return fuse.ReadResultData(buffer[:n]), fuse.OK
}

func (f *fileSystem) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	if !f.admit(len(data), false) {
		return 0, fuse.EIO
	}
	n, err := f.image.WriteAt(data, int64(in.Offset))
	if err != nil {
		return 0, fuse.EIO
	}
	return uint32(n), fuse.OK
}

// Fsync is not passed on: the host does not lose power, and its disk would make all drives slow at once.
func (f *fileSystem) Fsync(_ <-chan struct{}, _ *fuse.FsyncIn) fuse.Status {
	if !f.admit(0, true) {
		return fuse.EIO
	}
	return fuse.OK
}

// Fallocate is how the loop driver passes on discards and writes of zeros.
func (f *fileSystem) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	if !f.admit(0, false) {
		return fuse.EIO
	}
	return fuse.ToStatus(unix.Fallocate(int(f.image.Fd()), in.Mode, int64(in.Offset), int64(in.Length)))
}
