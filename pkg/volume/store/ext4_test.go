package store

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// hostDisk is an ext4 file system on a loop device of its own, whose writes can be counted.
type hostDisk struct{ image, dir string }

func newHostDisk(t testing.TB, size string) hostDisk {
	t.Helper()
	if os.Getenv("ATOLL_SOAK") == "" {
		t.Skip("mounts a loop device, as root and with mkfs.ext4; set ATOLL_SOAK to run it")
	}
	d := hostDisk{image: filepath.Join(t.TempDir(), "image"), dir: t.TempDir()}
	run(t, "mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0", d.image, size)
	run(t, "mount", "-o", "loop", d.image, d.dir)
	t.Cleanup(func() { run(t, "umount", d.dir) })
	return d
}

func run(t testing.TB, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", name, err, out)
	}
}

// crash stops the file system without writing its journal or its dirty pages, and mounts it again.
func (d hostDisk) crash(t *testing.T, c *Copy) {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	f, err := os.Open(d.dir)
	must(t, err)
	must(t, errors.Join(unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush), f.Close()))
	abandon(c)
	run(t, "umount", d.dir)
	run(t, "mount", "-o", "loop", d.image, d.dir)
}

// counters returns the bytes written to the device and its cache flushes (the kernel's Documentation/block/stat.rst).
func (d hostDisk) counters(t testing.TB) (written, flushes float64) {
	var stat unix.Stat_t
	must(t, unix.Stat(d.dir, &stat))
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	must(t, err)
	fields := strings.Fields(string(text))
	sectors, sectorsErr := strconv.ParseFloat(fields[6], 64)
	flushes, flushesErr := strconv.ParseFloat(fields[15], 64)
	must(t, errors.Join(sectorsErr, flushesErr))
	return sectors * 512, flushes
}

func TestOnExt4ThatFillsUpAndCrashes(t *testing.T) {
	d := newHostDisk(t, "32M")
	dir := d.dir + "/a"
	c, err := Create(dir, Meta{Size: 1 << 30})
	must(t, err)
	const blocks = 24
	content := func(i int64) []byte { return filled(blocks, byte(i)|1) }
	var flushed int64
	for round := 0; err == nil; round++ {
		for i := 0; i < 40 && err == nil; i++ {
			if _, err = c.WriteAt(content(flushed), flushed*blocks*BlockSize); err == nil {
				must(t, c.Flush())
				flushed++
			}
		}
		must(t, c.Promise(uint64(round+1)))
		write(t, c, 0, content(0)) // overwriting needs no room
		d.crash(t, c)
		var openErr error
		c, openErr = Open(dir)
		must(t, openErr)
		if c.Meta().Epoch != uint64(round+1) {
			t.Errorf("the epoch is %d in round %d", c.Meta().Epoch, round)
		}
		for i := range flushed {
			wantContent(t, c, i*blocks*BlockSize, content(i))
		}
		for region := range int64(16) {
			if bad, err := c.Verify(region); bad != nil || err != nil {
				t.Fatalf("bad blocks %v: %v", bad, err)
			}
		}
	}
	wantError(t, err, ErrFull)
	must(t, errors.Join(c.Discard(0, RegionSize), c.Flush()))
	write(t, c, 1<<29, content(0))
	must(t, c.Close())
}

// BenchmarkCommit appends 8 KiB and flushes, as a database's log does, to a copy and to a plain sparse file.
func BenchmarkCommit(b *testing.B) {
	const size, commit = 128 << 20, 2 * BlockSize
	measure := func(b *testing.B, d hostDisk, writeAt func([]byte, int64) (int, error), flush, end func() error) {
		p := filled(commit/BlockSize, 1)
		written, flushes := d.counters(b)
		b.ReportAllocs()
		for off := int64(0); b.Loop(); off += commit {
			_, err := writeAt(p, off%size)
			must(b, errors.Join(err, flush()))
		}
		must(b, end())
		writtenAfter, flushesAfter := d.counters(b)
		b.ReportMetric((writtenAfter-written)/float64(b.N)/commit, "disk-bytes/byte")
		b.ReportMetric((flushesAfter-flushes)/float64(b.N), "disk-flushes/op")
	}
	b.Run("copy", func(b *testing.B) {
		d := newHostDisk(b, "256M")
		c, err := Create(d.dir+"/a", Meta{Size: size})
		must(b, err)
		measure(b, d, c.WriteAt, c.Flush, c.Close)
	})
	b.Run("sparse file", func(b *testing.B) {
		d := newHostDisk(b, "256M")
		must(b, createFile(d.dir+"/a", nil, size))
		f, err := os.OpenFile(d.dir+"/a", os.O_RDWR, 0)
		must(b, err)
		measure(b, d, f.WriteAt, osFile{f}.Datasync, f.Close)
	})
}
