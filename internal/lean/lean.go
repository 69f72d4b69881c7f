// Package lean gives memory back that only a start needed, and lets timers wait for each other while nothing happens.
//
// A start runs through most of a large program once: tables of types, generated code, metrics. The pages of the program that were read
// for that stay mapped into the process for good, and the kernel takes mapped pages for pages in use: it rather drops the cache of
// files that pods read. Unmapped they are ordinary cache, first to go when memory is short, and a moment's work to map again while they
// are there.
package lean

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/run"
)

// percent of what is in use is how much garbage may pile up before it is collected. Go's own 100 takes 60 MiB more, 50 takes 20 MiB
// more, each for a tenth of a percent of a core. From the beginning, because a heap that was once large stays so: what lives on
// is then spread thinly over all of it (measured: 200 during the start, 30 afterwards took 60 MiB more than 30 throughout).
const percent = 30

// Room is what the start of a node or a hub uses up to its first collection. A start makes tables that stay: to look for garbage among them a dozen
// times took half a second of the five, and saved 2 MiB in the end. (Twice the room took no less time.)
const Room = 200 << 20

// Start sets how garbage is collected in this process: not before it holds so many bytes.
func Start(room int64) {
	if room == 0 {
		debug.SetGCPercent(percent)
		return
	}
	usual := debug.SetMemoryLimit(-1)
	debug.SetMemoryLimit(min(room, usual))
	debug.SetGCPercent(-1)
	runtime.AddCleanup(new([64]byte), func(usual int64) { // the first collection finds it
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(usual)
	}, usual)
}

// A node has settled a minute after its start. What later work maps, such as a rollout, is given back too, now and then.
const (
	settled = time.Minute
	again   = 15 * time.Minute
)

// New returns the component that gives back what this process does not use. It needs nothing and is ready at once.
func New(log *slog.Logger) run.Component {
	return run.Func("lean", func(ctx context.Context, ready func()) error {
		ready()
		for wait := settled; ; wait = again {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(wait):
			}
			if err := Give(); err != nil {
				log.Debug("memory not given back", "err", err)
			}
		}
	})
}

// Give collects garbage, returns free memory, and unmaps the program's own pages; those that are still in use are mapped again at
// their next use, without reading the disk.
func Give() error {
	debug.FreeOSMemory()
	return unmapBinary()
}

func unmapBinary() error {
	ranges, err := program()
	if err != nil {
		return err
	}
	for _, r := range ranges {
		if _, _, errno := unix.Syscall(unix.SYS_MADVISE, r.from, r.to-r.from, unix.MADV_DONTNEED); errno != 0 {
			return fmt.Errorf("unmap pages of the program: %w", errno)
		}
	}
	return nil
}

// addresses is a mapping: the first byte, and the one after the last.
type addresses struct{ from, to uintptr }

// program finds where the program's code and constants are. Only mappings that cannot be written: giving back others would lose data.
// So would a read-only mapping with private pages, such as the one a dynamic linker relocated and then protected.
func program() ([]addresses, error) {
	exe, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return nil, err
	}
	f, err := os.Open("/proc/self/smaps")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var out []addresses
	listed := false // whether the mapping that the lines describe is the last one in out
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		// 00400000-02a3d000 r-xp 00000000 fe:00 262149     /usr/local/bin/atoll
		// Anonymous:             0 kB
		fields := strings.Fields(lines.Text())
		if len(fields) < 2 {
			continue
		}
		if strings.HasSuffix(fields[0], ":") {
			if listed && (fields[0] == "Anonymous:" || fields[0] == "Swap:") && fields[1] != "0" {
				out, listed = out[:len(out)-1], false
			}
			continue
		}
		listed = len(fields) >= 6 && strings.HasSuffix(lines.Text(), exe) && (fields[1] == "r-xp" || fields[1] == "r--p")
		if !listed {
			continue
		}
		from, to, _ := strings.Cut(fields[0], "-")
		first, err := strconv.ParseUint(from, 16, 64)
		if err != nil {
			return nil, fmt.Errorf("read the process's mappings: %w", err)
		}
		end, err := strconv.ParseUint(to, 16, 64)
		if err != nil {
			return nil, fmt.Errorf("read the process's mappings: %w", err)
		}
		out = append(out, addresses{uintptr(first), uintptr(end)})
	}
	return out, lines.Err()
}
