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

// AddForeign adds programs of another release of Debian, which is unpacked in dir, with that release's libraries and
// loader. files maps paths in the image to patterns below dir.
func (r Root) AddForeign(ctx context.Context, dir string, files map[string]string) error {
	find := func(pattern string) string {
		if found, _ := filepath.Glob(dir + pattern); len(found) > 0 {
			return found[0]
		}
		return dir + pattern // its use reports what is missing
	}
	loader := find("/usr/lib/*-linux-gnu/ld-linux*")
	sources := map[string]string{"/lib/" + filepath.Base(loader): loader, "/lib64/" + filepath.Base(loader): loader}
	for name, pattern := range files {
		sources[name] = find(pattern)
		out, err := exec.CommandContext(ctx, loader, "--library-path", filepath.Dir(loader), "--list", sources[name]).CombinedOutput()
		if err != nil {
			return fmt.Errorf("list the libraries of %s: %w: %s", sources[name], err, out)
		}
		for _, match := range regexp.MustCompile(`(/\S+) \(0x`).FindAllSubmatch(out, -1) {
			sources[strings.TrimPrefix(string(match[1]), dir)] = string(match[1])
		}
	}
	for name, source := range sources {
		data, err := os.ReadFile(source)
		if err != nil {
			return err
		}
		r[name] = data
	}
	return nil
}
