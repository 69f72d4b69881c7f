package state_test

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

// refusing is set in the environment of a process of its own: the kernel refuses a call there to the end.
const refusing = "STATE_TEST_REFUSING"

// TestDiskRefuses has the kernel answer SQLite's calls with an I/O error, as it does when a disk fails.
func TestDiskRefuses(t *testing.T) {
	opening := func(t *testing.T, s *store, refuse func()) {
		dir := copyFiles(t, s.dir) // with SQLite's log, as a crash leaves it
		refuse()
		if _, err := state.Open(t.Context(), state.Config{Dir: dir}, quiet()); !errors.Is(err, state.ErrDamaged) || remedy.Of(err) == "" {
			t.Errorf("opened with %v, want %v and a remedy", err, state.ErrDamaged)
		}
	}
	// What the disk holds after that, nobody knows. To ask again would prove nothing.
	writing := func(t *testing.T, s *store, refuse func()) {
		refuse()
		s.must(put("b", "2"))
		if err := s.trySync(); err == nil {
			t.Error("claims to have written it")
		}
		if _, err := s.Apply([]state.Command{{Index: s.index + 1, Term: 1, Request: put("c", "3")}}); err == nil {
			t.Error("goes on")
		}
	}
	for _, row := range []struct {
		name        string
		call, bytes uint32 // bytes: only calls for so many; 0 for all
		then        func(t *testing.T, s *store, refuse func())
	}{
		{"the first page", unix.SYS_PREAD64, 100, opening},
		{"its log", unix.SYS_PREAD64, 32, opening},
		{"a write", unix.SYS_PWRITE64, 0, writing},
		{"a sync", unix.SYS_FSYNC, 0, writing},
	} {
		t.Run(row.name, func(t *testing.T) {
			if os.Getenv(refusing) == "" {
				child := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$")
				child.Env = append(os.Environ(), refusing+"=1")
				if out, err := child.CombinedOutput(); err != nil {
					t.Errorf("%v: %s", err, out)
				}
				return
			}
			s := newStore(t, state.Config{})
			s.must(put("a", "1"))
			if err := s.trySync(); err != nil {
				t.Fatal(err)
			}
			row.then(t, s, func() {
				if err := refuse(row.call, row.bytes); err != nil {
					t.Fatal(err)
				}
			})
		})
	}
}

// refuse has the kernel answer a call of this process with EIO from now on.
func refuse(call, bytes uint32) error {
	compare := uint16(unix.BPF_JEQ)
	if bytes == 0 {
		compare = unix.BPF_JGE
	}
	// The offsets are those of struct seccomp_data: number of the call, lower half of its third argument.
	prog := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 0},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 32},
		{Code: unix.BPF_JMP | compare | unix.BPF_K, K: bytes, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EIO)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	filter := unix.SockFprog{Len: uint16(len(prog)), Filter: &prog[0]}
	runtime.LockOSThread() // the right to filter belongs to a thread, the filter then to all
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&filter))); errno != 0 {
		return errno
	}
	return nil
}
