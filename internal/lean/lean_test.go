package lean_test

import (
	"bufio"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/lean"
)

// mapped is how much of the program's code and constants is mapped, in KiB.
func mapped(t *testing.T) int {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Open("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	sum, ours := 0, false
	for lines := bufio.NewScanner(f); lines.Scan(); {
		line := lines.Text()
		if strings.Contains(line, " r--p ") || strings.Contains(line, " r-xp ") || strings.Contains(line, " rw-p ") || strings.Contains(line, " ---p ") {
			ours = strings.HasSuffix(line, exe) && !strings.Contains(line, " rw-p ")
		}
		var kib int
		if _, err := fmt.Sscanf(line, "Rss: %d kB", &kib); err == nil && ours {
			sum += kib
		}
	}
	return sum
}

// TestProgramIsUnmapped touches the whole program first, as a start does with much of it.
func TestProgramIsUnmapped(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(exe); err != nil { // into the cache, so that touching one page maps its neighbours
		t.Fatal(err)
	}
	before := mapped(t)
	if err := lean.Give(); err != nil {
		t.Fatal(err)
	}
	if after := mapped(t); after >= before*9/10 {
		t.Errorf("%d KiB of the program are mapped, %d before", after, before)
	}
}

// A start is left in peace, and from the first collection on garbage is collected as ever.
func TestFirstCollection(t *testing.T) {
	gogc := func() uint64 {
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	before, limit := gogc(), debug.SetMemoryLimit(-1)
	defer debug.SetGCPercent(int(before))
	lean.Start(lean.Room)
	if got := gogc(); got < 1e6 {
		t.Errorf("%d %% of garbage during a start", got)
	}
	runtime.GC()
	for began := time.Now(); gogc() != 30 || debug.SetMemoryLimit(-1) != limit; time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("%d %% of garbage and a limit of %d afterwards", gogc(), debug.SetMemoryLimit(-1))
		}
	}
}
