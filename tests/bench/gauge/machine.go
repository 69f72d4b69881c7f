package gauge

import (
	"bufio"
	"fmt"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/tests/checkout"
)

// Conditions say what was measured, and how busy the machine was then.
type Conditions struct {
	Commit string
	Load   float64 // of the last minute, with what is measured
}

// Machine says what it was measured on.
func Machine() string {
	cpu, memory := "unknown processor", ""
	if f, err := os.Open("/proc/cpuinfo"); err == nil {
		defer f.Close()
		for lines := bufio.NewScanner(f); lines.Scan(); {
			if name, value, found := strings.Cut(lines.Text(), ":"); found && strings.TrimSpace(name) == "model name" {
				cpu = strings.TrimSpace(value)
				break
			}
		}
	}
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) == nil {
		memory = fmt.Sprintf(", %.0f GiB", float64(info.Totalram)*float64(info.Unit)/(1<<30))
	}
	kernel := ""
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		kernel = ", Linux " + unix.ByteSliceToString(name.Release[:])
	}
	return fmt.Sprintf("%s, %d cores%s%s", cpu, runtime.NumCPU(), memory, kernel)
}

// String is the cell of a table.
func (c Conditions) String() string { return fmt.Sprintf("%.1f", c.Load) }

// Now is what is measured now, and how busy the machine is.
func Now() Conditions {
	c := Conditions{Commit: checkout.Commit()}
	if data, err := os.ReadFile("/proc/loadavg"); err == nil {
		_, _ = fmt.Sscan(string(data), &c.Load)
	}
	return c
}

// ReplaceTable writes a table into a page, between two lines, in place of the one that is there.
func ReplaceTable(page, begins, ends, table string) error {
	data, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	before, rest, found := strings.Cut(string(data), begins)
	_, after, closed := strings.Cut(rest, ends)
	if !found || !closed {
		return fmt.Errorf("%s has no place for the table: the lines %q and %q", page, begins, ends)
	}
	return os.WriteFile(page, []byte(before+begins+"\n"+table+"\n"+ends+after), 0o644)
}
