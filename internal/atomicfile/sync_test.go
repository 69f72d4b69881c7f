//go:build linux

package atomicfile_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/internal/atomicfile"
)

func TestSync(t *testing.T) {
	dir := t.TempDir()
	file, pipe := filepath.Join(dir, "file"), filepath.Join(dir, "pipe")
	err := errors.Join(os.WriteFile(file, []byte("x"), 0o400), syscall.Mkfifo(pipe, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	// Opening the pipe would block, and procfs has no fsync.
	for _, path := range []string{dir, file, pipe, "/proc/version"} {
		if err := atomicfile.Sync(path); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
	if err := atomicfile.Sync(filepath.Join(dir, "absent")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}
