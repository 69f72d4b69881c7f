package lab

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const litter = "litter" // a directory in the root of the disk

// ExhaustInodes takes every free inode of the node's disk, by empty files that FreeInodes removes. A second call takes
// those that have been freed since.
func (n *Node) ExhaustInodes() error {
	return n.onDisk("exhaust the inodes of the", func(root *os.File) error {
		dir := filepath.Join(root.Name(), litter)
		err := os.MkdirAll(dir, 0o700)
		if err != nil {
			return err
		}
		fd, err := unix.Open(dir, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		for name := time.Now().UnixNano(); err == nil; name++ {
			err = unix.Mknodat(fd, strconv.FormatInt(name, 36), unix.S_IFREG|0o600, 0)
		}
		if errors.Is(err, unix.ENOSPC) {
			err = nil
		}
		return errors.Join(err, unix.Close(fd))
	})
}

// FreeInodes ends ExhaustInodes.
func (n *Node) FreeInodes() error {
	return n.onDisk("free the inodes of the", func(root *os.File) error {
		return os.RemoveAll(filepath.Join(root.Name(), litter))
	})
}
