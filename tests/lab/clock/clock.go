// Package clock lets the wall clock of one process jump.
//
// The kernel has no name space for the wall clock, and nodes of the lab share the machine's. But a process asks for the time in a page of code that the
// kernel maps into it, the vDSO, and a debugger may change a process's own copy of that. There clock_gettime is led to a few instructions that
// ask the kernel and add a number of seconds to CLOCK_REALTIME. All else stays as it is: monotonic time goes on, as it does when a real clock
// is set. Programs that the process starts have the machine's clock again.
package clock

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/tests/lab/hold"
)

// ErrMachine is returned on processors for which nobody has written the instructions.
var ErrMachine = errors.New("clocks jump on amd64 only")

// stub is clock_gettime(rdi clock, rsi *timespec).
var stub = []byte{
	0xb8, 0xe4, 0, 0, 0, // mov eax, 228 (SYS_clock_gettime)
	0x0f, 0x05, // syscall
	0x85, 0xff, // test edi, edi: CLOCK_REALTIME is 0
	0x75, 0x0a, // jne ret
	0x48, 0x8b, 0x0d, 6, 0, 0, 0, // mov rcx, [rip+6]: the seconds, below
	0x48, 0x01, 0x0e, // add [rsi], rcx
	0xc3,       // ret
	0x90, 0x90, // the seconds are aligned
}

const (
	room     = 64 // at the end of the page: the stub and the seconds
	jumpSize = 5
	attempts = 200 // to find no thread where the jump is written
)

// Supported returns ErrMachine if Shift would.
func Supported() error {
	if runtime.GOARCH != "amd64" {
		return ErrMachine
	}
	return nil
}

// Shift sets the wall clock of a process apart from the machine's. A later call replaces the difference, which is cut to whole seconds.
func Shift(pid int, d time.Duration) error {
	if err := Supported(); err != nil {
		return err
	}
	if err := shift(pid, int64(d/time.Second)); err != nil {
		return fmt.Errorf("shift the clock of process %d: %w", pid, err)
	}
	return nil
}

func shift(pid int, seconds int64) (err error) {
	at, size, err := mapping(pid)
	if err != nil {
		return err
	}
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer memory.Close()
	image := make([]byte, size)
	if _, err := memory.ReadAt(image, at); err != nil {
		return err
	}
	own := size - room
	number := binary.LittleEndian.AppendUint64(nil, uint64(seconds)) //nolint:gosec // two's complement is meant
	if bytes.HasPrefix(image[own:], stub) {
		_, err := memory.WriteAt(number, at+own+int64(len(stub))) // eight aligned bytes: nobody sees half of them
		return err
	}
	if bytes.ContainsFunc(image[own:], func(r rune) bool { return r != 0 }) {
		return errors.New("there is no room in its vDSO")
	}
	entry, err := function(image)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Kill(pid, unix.SIGCONT)) }()
	if err := standStill(pid, uint64(at+entry)); err != nil { //nolint:gosec // an address
		return err
	}
	if _, err := memory.WriteAt(append(bytes.Clone(stub), number...), at+own); err != nil {
		return err
	}
	jump := binary.LittleEndian.AppendUint32([]byte{0xe9}, uint32(int32(own-entry-jumpSize))) //nolint:gosec // within two pages
	_, err = memory.WriteAt(jump, at+entry)
	return err
}

// mapping finds the vDSO.
func mapping(pid int) (at, size int64, err error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(maps)) {
		if !strings.HasSuffix(strings.TrimSpace(line), "[vdso]") {
			continue
		}
		var end int64
		if _, err := fmt.Sscanf(line, "%x-%x", &at, &end); err != nil {
			return 0, 0, err
		}
		return at, end - at, nil
	}
	return 0, 0, errors.New("it has no vDSO")
}

// function finds clock_gettime in it.
func function(image []byte) (int64, error) {
	file, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return 0, err
	}
	symbols, err := file.DynamicSymbols()
	if err != nil {
		return 0, err
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" && s.Size >= jumpSize {
			return int64(s.Value), nil //nolint:gosec // within the page
		}
	}
	return 0, errors.New("its vDSO has no clock_gettime")
}

// standStill stops the process with no thread between the first bytes of the function.
func standStill(pid int, entry uint64) error {
	for range attempts {
		if err := hold.Processes(pid); err != nil {
			return err
		}
		if !anyThreadIn(pid, entry) {
			return nil
		}
		if err := unix.Kill(pid, unix.SIGCONT); err != nil {
			return err
		}
		time.Sleep(time.Millisecond)
	}
	return errors.New("it asks for the time all the time")
}

// anyThreadIn looks at where the threads of a stopped process go on.
func anyThreadIn(pid int, entry uint64) bool {
	tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/syscall", pid))
	if err != nil {
		return true
	}
	for _, task := range tasks {
		text, err := os.ReadFile(task)
		if err != nil {
			continue // ended
		}
		fields := strings.Fields(string(text)) // the last is the program counter
		if len(fields) == 0 {
			continue
		}
		pc, err := strconv.ParseUint(strings.TrimPrefix(fields[len(fields)-1], "0x"), 16, 64)
		if err == nil && pc > entry && pc < entry+jumpSize {
			return true
		}
	}
	return false
}
