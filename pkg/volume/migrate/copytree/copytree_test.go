package copytree_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/volume/migrate/copytree"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// listing has a line for each entry, with all that a copy must keep.
func listing(t *testing.T, root string) string {
	t.Helper()
	var out strings.Builder
	must(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		var s unix.Stat_t
		must(t, err, unix.Lstat(path, &s))
		var content []byte
		if entry.Type().IsRegular() {
			content, err = os.ReadFile(path)
		}
		target, _ := os.Readlink(path)
		value := make([]byte, 64)
		n, _ := unix.Lgetxattr(path, "user.note", value)
		fmt.Fprintf(&out, "%q %o %d:%d links=%d %v %x %q %q\n", strings.TrimPrefix(path, root), s.Mode, s.Uid, s.Gid, s.Nlink, s.Mtim,
			sha256.Sum256(content), target, value[:max(n, 0)])
		return err
	}))
	return out.String()
}

func TestCopyKeepsEverything(t *testing.T) {
	from, to, outside := t.TempDir(), t.TempDir(), t.TempDir()
	in := func(name string) string { return filepath.Join(from, name) }
	must(t, os.MkdirAll(in("dir/empty"), 0o750), os.WriteFile(in("dir/sale\n\xff"), []byte("4711"), 0o640), os.WriteFile(in("zero"), nil, 0o400),
		os.Link(in("dir/sale\n\xff"), in("same")), os.Symlink(outside, in("out")), os.Symlink("nowhere", in("dangling")), unix.Mkfifo(in("pipe"), 0o620))
	sparse, err := os.Create(in("sparse"))
	must(t, err)
	_, err = sparse.WriteAt([]byte("middle"), 8<<20)
	must(t, err, sparse.Truncate(16<<20), sparse.Close())
	if os.Geteuid() == 0 {
		must(t, os.Chown(in("same"), 7, 8), os.Lchown(in("out"), 9, 10), os.Chown(from, 999, 999))
	}
	if err := errors.Join(unix.Setxattr(in("same"), "user.note", []byte("a\x00b"), 0), unix.Setxattr(from, "user.note", []byte("root"), 0)); err != nil {
		t.Logf("extended attributes are not checked: %v", err)
	}
	must(t, unix.Chmod(in("same"), 0o6750), unix.Chmod(in("dir"), 0o3770), os.Chtimes(in("dir"), time.Time{}, time.Unix(1e9, 123)))
	must(t, os.WriteFile(filepath.Join(to, "of an interrupted attempt"), nil, 0o600))
	want, untouched := listing(t, from), listing(t, outside)

	for range 2 {
		must(t, copytree.Copy(from, to, func() error { return nil }))
		if got := listing(t, to); got != want {
			t.Fatalf("got\n%swant\n%s", got, want)
		}
	}
	if listing(t, from) != want || listing(t, outside) != untouched {
		t.Error("the source, or the target of a link, has changed")
	}
	if bytes, entries, err := copytree.Measure(to); err != nil || bytes > 1<<20 || entries != 10 {
		t.Errorf("the copy has %d bytes in %d entries (%v); holes must stay holes", bytes, entries, err)
	}
}

// quiet outlasts a tick of the kernel's clock.
const quiet = 30 * time.Millisecond

func writeAt(path, text string, at int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(text), at)
	return errors.Join(err, f.Close())
}

func TestTheLastPassHasEveryChange(t *testing.T) {
	for name, change := range map[string]func(in func(string) string) error{
		"a write that keeps size and time": func(in func(string) string) error {
			return errors.Join(writeAt(in("a/file"), "X", 0), os.Chtimes(in("a/file"), time.Time{}, time.Unix(1e9, 0)))
		},
		"two files swap names": func(in func(string) string) error {
			return unix.Renameat2(unix.AT_FDCWD, in("a/file"), unix.AT_FDCWD, in("b/file"), unix.RENAME_EXCHANGE)
		},
		"two directories swap names": func(in func(string) string) error {
			return unix.Renameat2(unix.AT_FDCWD, in("a"), unix.AT_FDCWD, in("b"), unix.RENAME_EXCHANGE)
		},
		"a directory becomes a link": func(in func(string) string) error {
			return errors.Join(os.RemoveAll(in("a")), os.Symlink("b", in("a")))
		},
		"a file becomes a directory": func(in func(string) string) error {
			return errors.Join(os.Remove(in("a/file")), os.Mkdir(in("a/file"), 0o700))
		},
		"a file is cut": func(in func(string) string) error { return os.Truncate(in("large"), 5) },
		"data becomes a hole": func(in func(string) string) error {
			return errors.Join(os.Truncate(in("large"), 0), os.Truncate(in("large"), 4<<20), writeAt(in("large"), "X", 2<<20))
		},
		"two files become one": func(in func(string) string) error {
			return errors.Join(os.Remove(in("b/file")), os.Link(in("a/file"), in("b/file")))
		},
		"one file becomes two, and keeps its change time": func(in func(string) string) error {
			return errors.Join(os.Rename(in("a"), in("z")), os.Mkdir(in("a"), 0o700), os.WriteFile(in("a/shared"), []byte("other!"), 0o600))
		},
		"attributes change": func(in func(string) string) error {
			_ = unix.Removexattr(in("a/file"), "user.note") // not every file system has them
			return errors.Join(os.Chmod(in("a/file"), 0o400), os.Chmod(in("b"), 0o750))
		},
	} {
		for _, when := range []string{"in the same tick", "after a quiet time", "before a power cut"} {
			t.Run(name+" "+when, func(t *testing.T) {
				from, to := t.TempDir(), t.TempDir()
				in := func(name string) string { return filepath.Join(from, name) }
				must(t, os.Mkdir(in("a"), 0o700), os.Mkdir(in("b"), 0o700), os.WriteFile(in("large"), bytes.Repeat([]byte("sale"), 1<<20), 0o600),
					os.WriteFile(in("a/file"), []byte("first"), 0o600), os.WriteFile(in("b/file"), []byte("other"), 0o600),
					os.Chtimes(in("a/file"), time.Time{}, time.Unix(1e9, 0)), os.Chtimes(in("b/file"), time.Time{}, time.Unix(1e9, 0)),
					os.WriteFile(in("a/shared"), []byte("shared"), 0o600), os.Link(in("a/shared"), in("b/shared")))
				_ = unix.Setxattr(in("a/file"), "user.note", []byte("old"), 0) // as above
				if when != "in the same tick" {
					time.Sleep(2 * quiet)
				}
				var cut error
				if when == "before a power cut" {
					cut = errors.New("power cut")
				}
				err := copytree.CopyAfter(from, to, quiet, func() error { must(t, change(in)); return cut })
				if cut != nil && errors.Is(err, cut) { // the copy has lost a write, and kept its size and time
					must(t, writeAt(filepath.Join(to, "b/shared"), "\x00", 0))
					err = copytree.CopyAfter(from, to, quiet, func() error { return nil })
				}
				must(t, err)
				if got, want := listing(t, to), listing(t, from); got != want {
					t.Errorf("got\n%swant\n%s", got, want)
				}
			})
		}
	}
}

// The copy is on another file system, because syncing the same one would clean the mapped page too.
func TestAPageThatStaysDirtyIsCopiedAgain(t *testing.T) {
	from := t.TempDir()
	to, err := os.MkdirTemp("/dev/shm", "copytree")
	if err != nil {
		t.Skipf("needs /dev/shm: %v", err)
	}
	defer func() { must(t, os.RemoveAll(to)) }()
	f, err := os.Create(filepath.Join(from, "mapped"))
	must(t, err, f.Truncate(2))
	mapped, err := unix.Mmap(int(f.Fd()), 0, 2, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err, f.Close())
	mapped[0] = 'X'
	time.Sleep(2 * quiet)
	must(t, copytree.CopyAfter(from, to, quiet, func() error { mapped[1] = 'Y'; return nil }), unix.Munmap(mapped))
	if got, err := os.ReadFile(filepath.Join(to, "mapped")); string(got) != "XY" {
		t.Errorf("the copy has %q, %v", got, err)
	}
}

// traffic returns the bytes that this process has read and written.
func traffic(t *testing.T) (read, written int64) {
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skipf("the kernel has no I/O accounting for control groups or processes: %v", err)
	}
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
	must(t, err)
	return read, written
}

func TestTheLastPassWritesOnlyTheChanges(t *testing.T) {
	const size = 8 << 20
	from, to := t.TempDir(), t.TempDir()
	for _, name := range []string{"archive", "table"} {
		must(t, os.WriteFile(filepath.Join(from, name), bytes.Repeat([]byte("sale"), size/4), 0o600))
	}
	time.Sleep(2 * quiet)
	var readBefore, writtenBefore int64
	must(t, copytree.CopyAfter(from, to, quiet, func() error {
		readBefore, writtenBefore = traffic(t)
		return writeAt(filepath.Join(from, "table"), "X", size/2)
	}))
	read, written := traffic(t)
	if written-writtenBefore > 64<<10 {
		t.Errorf("%d bytes were written for one that has changed", written-writtenBefore)
	}
	var stat unix.Statfs_t
	must(t, unix.Statfs(from, &stat))
	if stat.Type == unix.EXT4_SUPER_MAGIC && read-readBefore > 3*size {
		t.Errorf("%d bytes were read, so the unchanged file was compared", read-readBefore)
	}
}

func TestPassesOutlastABusyApplication(t *testing.T) {
	from, to, outside := t.TempDir(), t.TempDir(), t.TempDir()
	stop, stopped := make(chan struct{}), make(chan error)
	go func() {
		var err error
		for i := 0; ; i++ {
			dir := filepath.Join(from, fmt.Sprint(i%7))
			if err = errors.Join(err, os.RemoveAll(dir)); i%3 == 0 {
				err = errors.Join(err, os.Symlink(outside, dir))
			} else {
				err = errors.Join(err, os.Mkdir(dir, 0o700), os.WriteFile(dir+"/new", make([]byte, i%9<<12), 0o600), os.Rename(dir+"/new", dir+"/old"),
					os.Link(dir+"/old", dir+"/same"), os.Truncate(dir+"/old", int64(i%5)))
			}
			select {
			case <-stop:
				stopped <- err
				return
			default:
			}
		}
	}()
	again := errors.New("again")
	for range 20 {
		if err := copytree.CopyAfter(from, to, quiet, func() error { return again }); !errors.Is(err, again) {
			t.Error(err)
		}
	}
	must(t, copytree.CopyAfter(from, to, quiet, func() error { close(stop); return <-stopped }))
	if got, want := listing(t, to), listing(t, from); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
