package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/database"
)

const (
	sqliteCommits = 1500
	sequentialMiB = 128
)

// workload is a script that prints how many units of work it did, and in how many seconds.
type workload struct {
	name, container, script string
	unit                    string  // "commits" or "MiB"
	mark                    float64 // the least share of local-path's rate; 0 for none
	reads                   bool
}

// sample is one run of a workload.
type sample struct {
	perSecond    float64
	bytesPerUnit [2]float64 // written to the disks of the pod's node and of another one
}

// speed is all runs of a workload.
type speed struct {
	workload
	local, replicated []sample
}

func workloads(o options) []workload {
	pgbench := func(clients int) string {
		return fmt.Sprintf(`pgbench -h /tmp -n -M prepared -c %d -T %.0f postgres >/tmp/out
awk '/actually processed/ { n = $NF } /^tps/ { print n, n / $3 }' /tmp/out`, clients, o.duration.Seconds())
	}
	timed := func(units int, command string) string {
		return fmt.Sprintf(`read began _ </proc/uptime; %s; awk -v began=$began '{ print %d, $1 - began }' /proc/uptime`, command, units)
	}
	sqlite := func(mode string) string {
		return timed(sqliteCommits, fmt.Sprintf(
			`sqlite3 -bail -cmd 'PRAGMA journal_mode = %s' -cmd 'PRAGMA synchronous = FULL' /data/bench-%[1]s.db </tmp/commits.sql >/dev/null`, mode))
	}
	return []workload{
		{name: "pgbench, 1 client", container: "postgres", script: pgbench(1), unit: "commits", mark: 0.6},
		{name: "pgbench, 4 clients", container: "postgres", script: pgbench(4), unit: "commits", mark: 0.6},
		{name: "SQLite, WAL", container: "sqlite", script: sqlite("WAL"), unit: "commits", mark: 0.6},
		{name: "SQLite, rollback journal", container: "sqlite", script: sqlite("DELETE"), unit: "commits", mark: 0.6},
		{name: "Sequential write", container: "sqlite", unit: "MiB",
			script: timed(sequentialMiB, "dd if=/tmp/random of=$(mktemp /data/large.XXXXXX) bs=1M conv=fsync")},
		{name: "Sequential read", container: "sqlite", unit: "MiB", reads: true,
			script: timed(sequentialMiB, "dd if=$(ls -t /data/large.* | head -n 1) of=/dev/null bs=1M iflag=direct")},
	}
}

func (s *site) prepare(ctx context.Context, app database.App) error {
	if _, err := s.shell(ctx, app, "postgres", "pgbench -h /tmp -i -q -s 4 postgres"); err != nil {
		return err
	}
	_, err := s.shell(ctx, app, "sqlite", fmt.Sprintf(`dd if=/dev/urandom of=/tmp/random bs=1M count=%d
echo 'CREATE TABLE IF NOT EXISTS sales (id INTEGER PRIMARY KEY, receipt BLOB);' >/tmp/commits.sql
yes 'INSERT INTO sales (receipt) VALUES (randomblob(200));' | head -n %d >>/tmp/commits.sql`, sequentialMiB, sqliteCommits))
	return err
}

func (s *site) measureSpeeds(ctx context.Context, o options) ([]speed, error) {
	if err := errors.Join(s.prepare(ctx, s.local), s.prepare(ctx, s.replicated)); err != nil {
		return nil, err
	}
	var speeds []speed
	for _, w := range workloads(o) {
		speeds = append(speeds, speed{workload: w})
	}
	for round := range o.rounds {
		// A volume that has dropped a copy would be measured with less work to do.
		if _, err := s.awaitVolumes(ctx, 2); err != nil {
			return nil, err
		}
		for i := range speeds {
			apps := []database.App{s.local, s.replicated}
			if round%2 == 1 {
				slices.Reverse(apps)
			}
			for _, app := range apps {
				got, err := s.runOnce(ctx, app, speeds[i].workload)
				if err != nil {
					return nil, fmt.Errorf("%s on %s: %w", speeds[i].name, app.Class, err)
				}
				s.progress("%s on %s: %.0f %s/s", speeds[i].name, app.Class, got.perSecond, speeds[i].unit)
				if app == s.local {
					speeds[i].local = append(speeds[i].local, got)
				} else {
					speeds[i].replicated = append(speeds[i].replicated, got)
				}
			}
		}
	}
	return speeds, nil
}

func (s *site) runOnce(ctx context.Context, app database.App, w workload) (got sample, err error) {
	before, err := s.bytesWritten()
	if err == nil && w.reads {
		err = s.evictCopies()
	}
	if err != nil {
		return got, err
	}
	out, err := s.shell(ctx, app, w.container, w.script+"\nsync -f /data")
	if err != nil {
		return got, err
	}
	var units, seconds float64
	if _, err := fmt.Sscan(out, &units, &seconds); err != nil || units <= 0 || seconds <= 0 {
		return got, fmt.Errorf("it printed %q", out)
	}
	after, err := s.bytesWritten()
	got.perSecond = units / seconds
	for i := range got.bytesPerUnit {
		got.bytesPerUnit[i] = (after[i] - before[i]) / units
	}
	return got, err
}

// bytesWritten syncs the disks of the first two nodes, and returns what has been written to them.
func (s *site) bytesWritten() (written [2]float64, err error) {
	for i, n := range s.nodes[:len(written)] {
		device, err := gauge.Device(n)
		if err != nil {
			return written, err
		}
		dir, err := n.HostPath("/var")
		if err != nil {
			return written, err
		}
		if err := withFile(dir, unix.Syncfs); err != nil {
			return written, err
		}
		written[i] = float64(gauge.DiskOf(device).Sectors) * 512
	}
	return written, nil
}

// evictCopies drops the first node's copies from its page cache, which O_DIRECT in a pod would not bypass.
func (s *site) evictCopies() error {
	pattern, err := s.nodes[0].HostPath("/var/lib/atoll/volumes/copies/*/data")
	if err != nil {
		return err
	}
	files, err := filepath.Glob(pattern)
	if len(files) == 0 {
		return fmt.Errorf("no file matches %s", pattern)
	}
	for _, file := range files {
		err = errors.Join(err, withFile(file, func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) }))
	}
	return err
}

func withFile(path string, do func(fd int) error) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(do(int(file.Fd())), file.Close())
}
