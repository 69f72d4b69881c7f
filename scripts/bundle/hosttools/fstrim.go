package main

import (
	"math"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// fstrim takes one mount point and no options.
func fstrim(args []string) int {
	if len(args) != 1 || strings.HasPrefix(args[0], "-") {
		return complain(exitUsage, "fstrim", "give one mount point and no options")
	}
	dir, err := os.Open(args[0])
	if err != nil {
		return complain(exitFailed, "fstrim", "%v", err)
	}
	defer dir.Close()
	// FITRIM and struct fstrim_range of linux/fs.h.
	const request = 0xc0185879
	everything := struct{ start, length, minLength uint64 }{length: math.MaxUint64}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, dir.Fd(), request, uintptr(unsafe.Pointer(&everything))); errno != 0 {
		return complain(exitFailed, "fstrim", "%s: %v", args[0], errno)
	}
	return 0
}
