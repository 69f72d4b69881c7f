package images

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
)

// Root is the content of an image that is made from the machine's installed packages: file contents by absolute path.
type Root map[string][]byte

// Add copies files of this machine to the same paths in the image.
func (r Root) Add(paths ...string) error {
	for _, name := range paths {
		data, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		r[name] = data
	}
	return nil
}

// AddLinked adds dynamically linked binaries, with their shared libraries and the loader.
func (r Root) AddLinked(ctx context.Context, binaries ...string) error {
	out, err := exec.CommandContext(ctx, "ldd", binaries...).Output()
	if err != nil {
		return fmt.Errorf("list the libraries of %v: %w", binaries, err)
	}
	paths := slices.Clone(binaries)
	for _, match := range regexp.MustCompile(`(/\S+) \(0x`).FindAllSubmatch(out, -1) {
		paths = append(paths, string(match[1]))
	}
	slices.Sort(paths)
	return r.Add(slices.Compact(paths)...)
}

// Pack writes an OCI archive with the files, all executable, and an empty /tmp. The default entrypoint is /bin/sh.
func (r Root) Pack(w io.Writer, image Image) error {
	files := []file{{name: "tmp/", mode: 0o1777}}
	made := map[string]bool{"/": true}
	var mkdir func(dir string)
	mkdir = func(dir string) {
		if !made[dir] {
			made[dir] = true
			mkdir(path.Dir(dir))
			files = append(files, file{name: dir[1:] + "/", mode: 0o755})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r)) {
		mkdir(path.Dir(name))
		files = append(files, file{name: name[1:], mode: 0o755, data: r[name]})
	}
	var layer bytes.Buffer
	if err := writeTar(&layer, files); err != nil {
		return err
	}
	return pack(w, image, cmp.Or(image.Entrypoint, "/bin/sh"), layer.Bytes())
}
