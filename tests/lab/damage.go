package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/pkg/node/inventory"
)

// Damage is what a disk that ignores flushes may do to a file.
type Damage string

// The file keeps its time of modification.
const (
	Missing   Damage = "missing"
	Truncated Damage = "truncated" // to half its size
	Zeroed    Damage = "zeroed"
	// Hollowed is Zeroed but for the first 8 KiB, which hold a database's headers.
	Hollowed Damage = "hollowed"
)

// notAtolls are the directories that a boot empties or that tests use, the files of layOut, and stand-ins for the
// host's commands.
var notAtolls = []string{
	"dev", "proc", "sys", "run", "tmp", "lab", "root",
	"etc/hostname", "etc/hosts", "etc/machine-id", "etc/resolv.conf", "etc/passwd", "etc/group", "etc/os-release",
	"etc/update", "etc/update-runs", "etc/update-fails", "usr/sbin",
}

// Files returns the regular files on the node's disk, except those of its operating system. Call it between PowerOn and
// Start, when no volume is mounted.
func (n *Node) Files() (files []string, err error) {
	root, _, err := n.openRoot("/var/")
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	err = fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch skipped := slices.Contains(notAtolls, name); {
		case err != nil:
			return err
		case skipped && entry.IsDir():
			return fs.SkipDir
		case !skipped && entry.Type().IsRegular():
			files = append(files, "/"+name)
		}
		return nil
	})
	return files, err
}

// RebuiltFiles returns those of Files that the node promises to rebuild, and an error for each that it does not list.
func (n *Node) RebuiltFiles() ([]string, error) {
	files, err := n.Files()
	for _, file := range files {
		if _, known := inventory.Find(file); !known {
			err = errors.Join(err, fmt.Errorf("%s has the file %s, which pkg/node/inventory does not list", n.Name(), file))
		}
	}
	return inventory.Select(files, inventory.Rebuilt), err
}

// Damage damages files of the node. atoll should not run.
func (n *Node) Damage(how Damage, files ...string) error {
	root, _, err := n.openRoot("/var/")
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	for _, file := range files {
		if err := damage(root, strings.TrimPrefix(file, "/"), how); err != nil {
			return fmt.Errorf("damage a file of %s: %w", n.Name(), err)
		}
	}
	return nil
}

func damage(root *os.Root, name string, how Damage) error {
	info, err := root.Stat(name)
	if err != nil {
		return err
	}
	if how == Missing {
		return root.Remove(name)
	}
	kept, size := int64(0), info.Size()
	switch how {
	case Truncated:
		kept, size = size/2, size/2
	case Hollowed:
		kept = min(size, 8<<10)
	}
	f, err := root.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(kept), f.Truncate(size), f.Close(), root.Chtimes(name, time.Time{}, info.ModTime()))
}
