// Package pressure reads how long this machine's tasks have waited for the CPU, the disk and memory, so that the report
// of a failed test can show whether the machine was busy. The source is Linux's pressure stall information.
package pressure

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"
)

// Sample is the state of the machine at one moment.
type Sample struct {
	at     time.Time
	load   float64
	stalls []stall // empty if the kernel does not count them
}

// stall is the time in which at least one task has waited for a resource.
type stall struct {
	resource      string
	minutePercent float64
	total         time.Duration // since the boot
}

// Read takes a sample.
func Read() Sample { return read(os.DirFS("/proc"), time.Now()) }

func read(proc fs.FS, now time.Time) Sample {
	s := Sample{at: now, load: load(proc)}
	for _, r := range []struct{ file, name string }{{"cpu", "CPU"}, {"io", "disk"}, {"memory", "memory"}} {
		var avg10, avg60, avg300 float64
		var micros int64
		if scan(proc, "pressure/"+r.file, "some avg10=%f avg60=%f avg300=%f total=%d", &avg10, &avg60, &avg300, &micros) {
			s.stalls = append(s.stalls, stall{r.name, avg60, time.Duration(micros) * time.Microsecond})
		}
	}
	return s
}

// Load returns the load average of the last minute, or 0 if the system has none.
func Load() float64 { return load(os.DirFS("/proc")) }

func load(proc fs.FS) (average float64) {
	scan(proc, "loadavg", "%f", &average)
	return average
}

func scan(proc fs.FS, file, format string, values ...any) bool {
	text, err := fs.ReadFile(proc, file)
	if err == nil {
		_, err = fmt.Sscanf(string(text), format, values...)
	}
	return err == nil
}

// String describes the last minute.
func (s Sample) String() string {
	return s.describe("the last minute", func(i int) float64 { return s.stalls[i].minutePercent })
}

// Since describes the time since an earlier sample.
func (s Sample) Since(earlier Sample) string {
	span := s.at.Sub(earlier.at)
	if span < time.Second || len(earlier.stalls) != len(s.stalls) {
		return s.String()
	}
	return s.describe(span.Round(time.Second).String(), func(i int) float64 {
		return 100 * float64(s.stalls[i].total-earlier.stalls[i].total) / float64(span)
	})
}

func (s Sample) describe(span string, percent func(i int) float64) string {
	if len(s.stalls) == 0 {
		return fmt.Sprintf("load %.1f; the kernel has no /proc/pressure", s.load)
	}
	shares := make([]string, len(s.stalls))
	for i, st := range s.stalls {
		shares[i] = fmt.Sprintf("%s %.0f%%", st.resource, percent(i))
	}
	return fmt.Sprintf("tasks waited for %s of %s; load %.1f", strings.Join(shares, ", "), span, s.load)
}
