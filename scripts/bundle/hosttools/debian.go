package main

import (
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// debian replaces this process by one of the carried Debian binaries. The loader is called by its path, because the
// path that is written inside the binary belongs to the host, which may have another C library or none.
func debian(name string, args []string) int {
	self, err := os.Readlink("/proc/self/exe")
	if err != nil {
		// Without /proc the name we were started with is the best that is known.
		if self, err = filepath.Abs(os.Args[0]); err != nil {
			return complain(exitUsage, name, "find the folder of this program: %v", err)
		}
	}
	lib := filepath.Join(filepath.Dir(filepath.Dir(self)), "lib", "debian")
	loader := map[string]string{"amd64": "ld-linux-x86-64.so.2", "arm64": "ld-linux-aarch64.so.1"}[runtime.GOARCH]
	command := []string{loader, "--library-path", lib, "--argv0", name}
	if name == "nft" {
		// See ../nftcompat. The library is named without its directory, because the loader splits this value at spaces.
		command = append(command, "--preload", "nftcompat.so")
	}
	command = append(append(command, filepath.Join(lib, name)), args...)
	err = syscall.Exec(filepath.Join(lib, loader), command, os.Environ())
	return complain(exitUsage, name, "start %s: %v", filepath.Join(lib, loader), err)
}
