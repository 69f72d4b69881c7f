package lean_test

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/lean"
)

// A dynamic linker does this to the GOT: it maps part of the binary, writes addresses into it, and makes it read-only.
func TestGiveKeepsRelocatedPages(t *testing.T) {
	exe, err := os.Open("/proc/self/exe")
	checktest.NoError(t, err)
	defer exe.Close()
	page, err := unix.Mmap(int(exe.Fd()), 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE)
	checktest.NoError(t, err)
	defer func() { _ = unix.Munmap(page) }()
	const relocated = "relocated"
	copy(page, relocated)
	checktest.NoError(t, unix.Mprotect(page, unix.PROT_READ))
	checktest.NoError(t, lean.Give())
	if got := string(page[:len(relocated)]); got != relocated {
		t.Errorf("the page reverted to the file's content: %q", got)
	}
}
