package device_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/volume/device"
	"github.com/atollhq/atoll/pkg/volume/device/loop"
)

const serveVariable = "DEVICE_TEST_SERVE"

// TestMain is also the server's process, since no process may both serve and use a device.
func TestMain(m *testing.M) {
	path := os.Getenv(serveVariable)
	if path == "" {
		os.Exit(m.Run())
	}
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		err = device.Serve(4, fileVolume{file}, slog.New(slog.DiscardHandler))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// fileVolume's flushes fail while a file with the suffix .fail exists, with the code that FUSE must not be given.
type fileVolume struct{ *os.File }

func (f fileVolume) Size() int64 {
	info, _ := f.Stat()
	return info.Size()
}

func (f fileVolume) Discard(offset, length int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
}

func (f fileVolume) Flush() error {
	if _, err := os.Stat(f.Name() + ".fail"); err == nil {
		return syscall.ENOSYS
	}
	return nil
}

type rig struct {
	backing string
	name    string
	server  *exec.Cmd
	device  *loop.Device
	file    *os.File // the device, without the page cache
}

var check = checktest.NoError

func attach(t *testing.T) *rig {
	t.Helper()
	needtest.Mounts(t)
	if err := loop.CheckHost(); err != nil {
		t.Skipf("needs root, FUSE and loop devices: %v", err)
	}
	r := &rig{backing: filepath.Join(t.TempDir(), "data"), name: fmt.Sprint(t.Name(), os.Getpid()), server: exec.Command(os.Args[0])}
	check(t, os.WriteFile(r.backing, nil, 0o600))
	check(t, os.Truncate(r.backing, 8<<20))
	var err error
	r.device, err = loop.Attach(r.name, func(connection int) error {
		duplicate, err := unix.FcntlInt(uintptr(connection), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return err
		}
		passed := os.NewFile(uintptr(duplicate), "fuse")
		defer passed.Close()
		// go-fuse takes descriptor 3 for itself.
		r.server.Env, r.server.Stderr, r.server.ExtraFiles = []string{serveVariable + "=" + r.backing}, os.Stderr, []*os.File{nil, passed}
		return r.server.Start()
	})
	check(t, err)
	t.Cleanup(func() { _ = r.server.Process.Kill() })
	r.file, err = os.OpenFile(r.device.Path, os.O_RDWR|unix.O_DIRECT, 0)
	check(t, err)
	return r
}

// release closes the device, which must then vanish.
func (r *rig) release(t *testing.T) {
	t.Helper()
	check(t, r.file.Close())
	r.device.Close()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		bound, err := loop.List()
		check(t, err)
		if !slices.ContainsFunc(bound, func(b loop.Bound) bool { return b.File == r.name }) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("the loop device is still bound")
		}
	}
}

// aligned returns a buffer for direct I/O.
func aligned(t *testing.T, size int, fill byte) []byte {
	t.Helper()
	buffer, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	check(t, err)
	t.Cleanup(func() { _ = unix.Munmap(buffer) })
	for i := range buffer {
		buffer[i] = fill + byte(i/loop.BlockBytes)
	}
	return buffer
}

func TestWritesDiscardsAndGrowthReachTheVolume(t *testing.T) {
	r := attach(t)
	for name, want := range map[string]string{"loop/dio": "1\n", "queue/logical_block_size": "4096\n", "queue/write_cache": "write back\n"} {
		if got, err := os.ReadFile(filepath.Join("/sys/block", filepath.Base(r.device.Path), name)); string(got) != want {
			t.Errorf("%s is %q, want %q: %v", name, got, want, err)
		}
	}
	check(t, os.Truncate(r.backing, 16<<20))
	if size, err := r.device.Grow(); err != nil || size != 16<<20 {
		t.Fatalf("the device has grown to %d bytes: %v", size, err)
	}
	const at = 7 << 20 // the write crosses the old end
	want := aligned(t, 2<<20, 1)
	_, err := r.file.WriteAt(want, at)
	check(t, err)
	for request, span := range map[uintptr][2]uint64{unix.BLKDISCARD: {at + 4096, 8192}, unix.BLKZEROOUT: {at + 65536, 4096}} {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, r.file.Fd(), request, uintptr(unsafe.Pointer(&span))); errno != 0 {
			t.Fatal(errno)
		}
		clear(want[span[0]-at:][:span[1]])
	}
	got := aligned(t, len(want), 99)
	_, err = r.file.ReadAt(got, at)
	check(t, err)
	stored, err := os.ReadFile(r.backing)
	check(t, err)
	if !bytes.Equal(got, want) || !bytes.Equal(stored[at:][:len(want)], want) {
		t.Error("the device or the volume does not hold what was written")
	}
	r.release(t)
	if err := r.server.Wait(); err != nil {
		t.Errorf("the server did not end by itself: %v", err)
	}
}

func TestEveryFailedFlushIsAnError(t *testing.T) {
	r := attach(t)
	defer r.release(t)
	check(t, r.file.Sync())
	check(t, os.WriteFile(r.backing+".fail", nil, 0o600))
	for range 2 {
		if err := r.file.Sync(); !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v, want EIO", err)
		}
	}
}

func TestDeadServerFailsWaitingAndLaterIO(t *testing.T) {
	r := attach(t)
	defer r.release(t)
	check(t, r.server.Process.Signal(syscall.SIGSTOP))
	var status syscall.WaitStatus
	_, err := syscall.Wait4(r.server.Process.Pid, &status, syscall.WUNTRACED, nil)
	check(t, err)
	block, waiting := aligned(t, loop.BlockBytes, 1), make(chan error)
	go func() {
		_, err := r.file.WriteAt(block, 0)
		waiting <- err
	}()
	select {
	case err := <-waiting:
		t.Fatalf("a write has ended although the server is stopped: %v", err)
	case <-time.After(100 * time.Millisecond):
	}
	check(t, r.server.Process.Kill())
	_ = r.server.Wait()
	if <-waiting == nil || r.file.Sync() == nil {
		t.Error("a write or a flush has succeeded without a server")
	}
}
