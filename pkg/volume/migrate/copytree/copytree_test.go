package copytree_test

import (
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
		must(t, copytree.Copy(from, to))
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
