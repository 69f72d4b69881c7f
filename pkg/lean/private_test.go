package lean_test

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/lean"
)

// A dynamic linker does this to the GOT: it maps part of the binary, writes addresses into it, and makes it read-only.
func TestGiveKeepsRelocatedPages(t *testing.T) {
	exe, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	defer exe.Close()
	page, err := unix.Mmap(int(exe.Fd()), 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(page) }()
	const relocated = "relocated"
	copy(page, relocated)
	if err := unix.Mprotect(page, unix.PROT_READ); err != nil {
		t.Fatal(err)
	}
	if err := lean.Give(); err != nil {
		t.Fatal(err)
	}
	if got := string(page[:len(relocated)]); got != relocated {
		t.Errorf("the page reverted to the file's content: %q", got)
	}
}
