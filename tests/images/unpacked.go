package images

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// LibraryPath returns the LD_LIBRARY_PATH for the programs of Debian packages that were unpacked below dir. This
// machine's C library comes first, because it must match the loader.
func LibraryPath(dir string) (string, error) {
	found, err := filepath.Glob(dir + "/usr/lib/*-linux-gnu")
	if err != nil || len(found) == 0 {
		return "", fmt.Errorf("%s holds no unpacked packages", dir)
	}
	return fmt.Sprintf("/lib/%[1]s:%[2]s/lib/%[1]s:%[2]s/usr/lib/%[1]s", filepath.Base(found[0]), dir), nil
}

// AddUnpacked adds a dynamically linked binary of Debian packages that were unpacked below dir, at its installed path.
// libraryPath is the LD_LIBRARY_PATH with which the binary runs on this machine.
func (r Root) AddUnpacked(ctx context.Context, dir, binary, libraryPath string) error {
	ldd := exec.CommandContext(ctx, "ldd", dir+binary)
	ldd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+libraryPath)
	out, err := ldd.Output()
	if err != nil {
		return fmt.Errorf("list the libraries of %s: %w", binary, err)
	}
	paths := []string{dir + binary}
	for _, match := range regexp.MustCompile(`(/\S+) \(0x`).FindAllSubmatch(out, -1) {
		paths = append(paths, string(match[1]))
	}
	for _, path := range paths {
		if r[strings.TrimPrefix(path, dir)], err = os.ReadFile(path); err != nil {
			return err
		}
	}
	return nil
}
