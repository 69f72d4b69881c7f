// Package fstab tells whether a directory lacks the file system that /etc/fstab puts it on. Files written there would
// land on the disk beneath, and be hidden by the next mount.
package fstab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Mounts are a machine's mount points.
type Mounts struct{ Wanted, Mounted []string }

// Read returns the mounts of this machine, which need not have /etc/fstab.
func Read() (Mounts, error) {
	table, err := os.ReadFile("/etc/fstab")
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return Mounts{}, fmt.Errorf("read the table of file systems: %w", err)
	}
	now, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return Mounts{}, fmt.Errorf("read what is mounted: %w", err)
	}
	return Mounts{Wanted: Points(string(table)), Mounted: Points(string(now))}, nil
}

// Points returns the mount points of a text in the form of fstab(5), except the root.
func Points(text string) (points []string) {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 1 && !strings.HasPrefix(f[0], "#") && filepath.IsAbs(f[1]) && filepath.Clean(f[1]) != "/" {
			points = append(points, strings.ReplaceAll(filepath.Clean(f[1]), `\040`, " "))
		}
	}
	return points
}

// Missing returns a mount point at or above dir that is wanted and not mounted, or "".
func (m Mounts) Missing(dir string) string {
	for _, point := range m.Above(dir) {
		if !m.Has(point) {
			return point
		}
	}
	return ""
}

// Has reports whether something is mounted at point.
func (m Mounts) Has(point string) bool {
	return slices.Contains(m.Mounted, point) || slices.Contains(m.Mounted, resolve(point))
}

// Above returns the wanted mount points at or above dir.
func (m Mounts) Above(dir string) []string {
	target := resolve(dir)
	return slices.DeleteFunc(slices.Clone(m.Wanted), func(point string) bool { return !within(dir, point) && !within(target, point) })
}

func within(dir, point string) bool {
	rel, err := filepath.Rel(point, dir)
	return err == nil && filepath.IsLocal(rel)
}

// resolve follows symbolic links, also a last one whose target is missing.
func resolve(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if target, err := os.Readlink(path); err == nil && filepath.IsAbs(target) {
		return target
	}
	return path
}
