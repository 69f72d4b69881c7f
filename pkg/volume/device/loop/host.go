package loop

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
)

// The kernel's fixed numbers, from Documentation/admin-guide/devices.txt.
const (
	miscMajor        = 10
	fuseMinor        = 229
	loopControlMinor = 237
)

// CheckHost reports whether this node can make devices, with a remedy if not. The kernel loads the modules on the way.
func CheckHost() error {
	var problems []error
	for _, open := range []func() (int, error){openFUSE, openControl} {
		if fd, err := open(); err != nil {
			problems = append(problems, err)
		} else {
			closeFD(fd)
		}
	}
	return errors.Join(problems...)
}

func openFUSE() (int, error) { return openMisc("/dev/fuse", fuseMinor, "fuse", "CONFIG_FUSE_FS") }

func openControl() (int, error) {
	return openMisc("/dev/loop-control", loopControlMinor, "loop", "CONFIG_BLK_DEV_LOOP")
}

func openMisc(path string, minor uint32, module, option string) (int, error) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		if err = makeNode(path, unix.S_IFCHR, unix.Mkdev(miscMajor, minor)); err == nil {
			fd, err = unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
		}
	}
	if err != nil {
		return -1, explain(err, path, module, option)
	}
	return fd, nil
}

func explain(err error, path, module, option string) error {
	err = fmt.Errorf("replicated volumes need %s: %w", path, err)
	if errors.Is(err, fs.ErrPermission) {
		return remedy.Wrap(err, "run atoll as root; in a container, allow access to /dev/fuse, /dev/loop-control and the loop devices")
	}
	return remedy.Wrap(err, "run `modprobe %s`, or install a kernel with %s", module, option)
}

// makeNode is for a /dev that the kernel does not maintain, as in a container.
func makeNode(path string, kind uint32, number uint64) error {
	if err := unix.Mknod(path, kind|0o600, int(number)); err != nil && !errors.Is(err, unix.EEXIST) {
		return &fs.PathError{Op: "mknod", Path: path, Err: err}
	}
	return nil
}
