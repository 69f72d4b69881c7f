package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/volume/tuning"
)

// serveDiskCommand is the first argument of the process that simulates a disk.
const serveDiskCommand = "serve-disk"

// simulateDisk covers a disk image with a FUSE file whose flushes take a fixed time and wait for no other node's. The
// file lasts until release is called or this process ends, and after that for as long as a node uses it.
//
// The server is another process, because this one syncs the nodes' file systems and could not die while it waits.
func simulateDisk(image string, flush time.Duration) (release func() error, err error) {
	server := exec.Command("/proc/self/exe", serveDiskCommand, image, flush.String())
	server.Stderr, server.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setsid: true}
	keep, err := server.StdinPipe()
	if err != nil {
		return nil, err
	}
	progress, err := server.StdoutPipe()
	if err == nil {
		err = server.Start()
	}
	if err != nil {
		return nil, err
	}
	if _, err := progress.Read(make([]byte, 1)); err != nil {
		return nil, fmt.Errorf("simulate the disk %s: %w", image, errors.Join(err, server.Wait()))
	}
	return func() error {
		err := keep.Close()
		_, readErr := io.ReadAll(progress)
		return errors.Join(err, readErr, server.Process.Release())
	}, nil
}

// serveDisk writes a byte when it has mounted the file. When its input ends, it unmounts and closes its output.
func serveDisk(image, flushTime string) error {
	flush, err := time.ParseDuration(flushTime)
	if err != nil {
		return err
	}
	tuning.NewScheduler() // for its spare processors
	go func() {
		for range time.Tick(time.Second) {
			slowMonitor()
		}
	}()
	file, err := os.OpenFile(image, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	d := &disk{RawFileSystem: fuse.NewDefaultRawFileSystem(), file: file, size: uint64(info.Size()), flush: flush}
	server, err := fuse.NewServer(d, image, &fuse.MountOptions{
		DirectMountStrict: true, AllowOther: true, MaxWrite: 1 << 20, DisableSplice: true, DisableXAttrs: true,
	})
	if err != nil {
		return err
	}
	go func() {
		fmt.Println()
		_, _ = io.Copy(io.Discard, os.Stdin)
		if err := unix.Unmount(image, unix.MNT_DETACH); err != nil {
			fmt.Fprintln(os.Stderr, "Error: unmount", image+":", err)
		}
		_ = os.Stdout.Close()
	}()
	server.Serve()
	return nil
}

// slowMonitor gives coarse timers to the Go runtime's monitor, which is the second thread, and exact ones to the others.
// A real disk takes no processor time from the nodes, but the monitors of three simulated disks would take a quarter of
// a core. Errors only make the disks slower.
func slowMonitor() {
	dir, err := os.Open("/proc/self/task")
	if err != nil {
		return
	}
	threads, _ := dir.Readdirnames(0) // in the order of creation
	_ = dir.Close()
	for i, thread := range threads {
		slack := time.Microsecond
		if i == 1 {
			slack = 5 * time.Millisecond
		}
		_ = os.WriteFile("/proc/"+thread+"/timerslack_ns", fmt.Append(nil, slack.Nanoseconds()), 0)
	}
}

// disk is a FUSE file system whose root is one file. The host's page cache stands for the drive.
type disk struct {
	fuse.RawFileSystem
	file  *os.File
	size  uint64
	flush time.Duration
}

func (d *disk) GetAttr(_ <-chan struct{}, _ *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.Attr = fuse.Attr{Ino: fuse.FUSE_ROOT_ID, Mode: unix.S_IFREG | 0o600, Nlink: 1, Size: d.size}
	out.SetTimeout(time.Hour)
	return fuse.OK
}

func (d *disk) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_NOFLUSH
	return fuse.OK
}

func (d *disk) Read(_ <-chan struct{}, in *fuse.ReadIn, _ []byte) (fuse.ReadResult, fuse.Status) {
	return fuse.ReadResultFd(d.file.Fd(), int64(in.Offset), int(in.Size)), fuse.OK
}

func (d *disk) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	n, err := d.file.WriteAt(data, int64(in.Offset))
	return uint32(n), fuse.ToStatus(err)
}

func (d *disk) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	return fuse.ToStatus(unix.Fallocate(int(d.file.Fd()), in.Mode, int64(in.Offset), int64(in.Length)))
}

// Fsync sleeps in the kernel, because Go's timers round up to a millisecond.
func (d *disk) Fsync(_ <-chan struct{}, _ *fuse.FsyncIn) fuse.Status {
	left := unix.NsecToTimespec(d.flush.Nanoseconds())
	for {
		if err := unix.Nanosleep(&left, &left); !errors.Is(err, unix.EINTR) {
			return fuse.ToStatus(err)
		}
	}
}
