// Package diskhealth finds the signs that a disk is about to fail: in NVMe's health log, in SMART if the host has
// smartctl, and in ext4's error count. The package only reads, and stores nothing.
package diskhealth

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// smartInterval is long because a SMART command stalls the disk's queue.
const smartInterval = 30 * time.Minute

// Report is the result of a scan. Unread lists the disks whose health is not known.
type Report struct {
	Faults, Unread []error
}

// Scanner is not safe for concurrent use.
type Scanner struct {
	Sys, Dev string // /sys and /dev
	// Dirs selects the file systems. Those of replicated volumes must stay out: a failover gives them errors on a sound disk.
	Dirs []string

	disks map[string]reading
}

type reading struct {
	signs []string
	err   error
	at    time.Time
}

// Scan reads the file systems and all fixed disks.
func (s *Scanner) Scan(ctx context.Context, now time.Time) Report {
	var report Report
	disks := map[string]reading{}
	for _, name := range s.fixedDisks() {
		r := s.read(ctx, name, now)
		disks[name] = r
		if len(r.signs) > 0 {
			report.Faults = append(report.Faults, remedy.Wrap(fmt.Errorf("disk %s reports %s", name, prose.List(r.signs)),
				"replace the disk or the machine; for a temperature alone, check the fan and the vents first"))
		}
		if r.err != nil {
			report.Unread = append(report.Unread, fmt.Errorf("the health of disk %s is not known: %w", name, r.err))
		}
	}
	s.disks = disks
	report.Faults = append(report.Faults, ext4Faults(s.Sys, s.Dirs)...)
	return report
}

func (s *Scanner) read(ctx context.Context, name string, now time.Time) reading {
	last, next := s.disks[name], reading{at: now}
	switch device := filepath.Join(s.Dev, name); {
	case strings.HasPrefix(name, "nvme"):
		next.signs, next.err = readNVMe(device)
	case now.Sub(last.at) < smartInterval:
		return last
	default:
		next.signs, next.err = readSMART(ctx, device)
	}
	if next.err != nil { // a failing disk that stops answering has not recovered
		next.signs = last.signs
	}
	if errors.Is(next.err, errAsleep) {
		next.err = nil
	}
	return next
}

func (s *Scanner) fixedDisks() (names []string) {
	entries, _ := os.ReadDir(filepath.Join(s.Sys, "block")) // a container may hide the directory
	for _, entry := range entries {
		name := entry.Name()
		if (!strings.HasPrefix(name, "nvme") && !strings.HasPrefix(name, "sd")) || attribute(s.Sys, "block", name, "removable") == "1" {
			continue
		}
		// A container sees the host's disks in sysfs, but has no device files for them.
		if _, err := os.Stat(filepath.Join(s.Dev, name)); err == nil {
			names = append(names, name)
		}
	}
	return names
}

// attribute returns "" for a sysfs file that this kernel or device lacks.
func attribute(path ...string) string {
	data, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(data))
}
