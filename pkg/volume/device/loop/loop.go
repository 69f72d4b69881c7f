// Package loop makes a block device from the FUSE file that package device serves in another process.
//
// Nothing needs cleaning up, whichever process dies. The FUSE file system is in no mount table, and only the loop
// device refers to it. The loop device clears itself when its last user, an open Device or a mounted file system, is
// gone. That ends the FUSE connection, which is how the server learns of it.
package loop

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

const (
	// BlockBytes is the device's logical block size.
	BlockBytes = 4096
	// MaxRequestBytes is the largest read or write that reaches the server.
	MaxRequestBytes = 256 << 10

	// maxDirtyBytes and maxDirtyPercent bound a device's share of the kernel's dirty pages. The server needs memory to
	// write them back, and its own writes must not be throttled on their account.
	maxDirtyBytes   = 64 << 20
	maxDirtyPercent = 10

	// queuedRequests is what a commit may wait behind when a dump goes to the same volume. It is set while the device is
	// unused, because a change waits for the queue to drain.
	queuedRequests = 8

	// firstNumber keeps these devices apart, because the limits on dirty pages outlast a binding. Other users of loop
	// devices take the lowest free number.
	firstNumber = 1000
	maxDevices  = 1024

	loopMajor = 7
)

// Device is an open loop device.
type Device struct {
	Path string // such as /dev/loop1003
	fd   int
}

// Attach makes a device whose backing file has the given name. It calls serve to pass a FUSE connection to the server,
// and closes its own descriptor of the connection when serve returns.
func Attach(name string, serve func(connection int) error) (*Device, error) {
	root, err := mountFUSE(serve)
	if err != nil {
		return nil, err
	}
	defer closeFD(root)
	file, err := unix.Openat(root, name, unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open the FUSE file: %w", err)
	}
	defer closeFD(file)
	device, err := configure(file)
	if err != nil {
		return nil, err
	}
	device.limitBacklog()
	return device, nil
}

// mountFUSE returns the root of a new FUSE file system that is attached nowhere.
func mountFUSE(serve func(connection int) error) (root int, err error) {
	connection, err := openFUSE()
	if err != nil {
		return -1, err
	}
	// While this process holds the connection, the kernel would not notice the server's death.
	defer closeFD(connection)
	config, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("create a FUSE file system: %w", err)
	}
	defer closeFD(config)
	for _, option := range [][2]string{
		{"source", "atoll"}, {"fd", strconv.Itoa(connection)}, {"rootmode", "40000"}, {"user_id", "0"}, {"group_id", "0"},
		{"max_read", strconv.Itoa(MaxRequestBytes)},
	} {
		if err := unix.FsconfigSetString(config, option[0], option[1]); err != nil {
			return -1, fmt.Errorf("set the FUSE option %s: %w", option[0], err)
		}
	}
	// Without allow_other, FUSE refuses the flushes that the kernel makes in the name of a pod's user. No path leads to
	// the file, so nobody gains access.
	if err := errors.Join(unix.FsconfigSetFlag(config, "allow_other"), unix.FsconfigCreate(config)); err != nil {
		return -1, fmt.Errorf("create a FUSE file system: %w", err)
	}
	root, err = unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOATIME)
	if err != nil {
		return -1, fmt.Errorf("mount a FUSE file system: %w", err)
	}
	if err := serve(connection); err != nil {
		closeFD(root)
		return -1, err
	}
	return root, nil
}

// configure binds a free loop device to file.
func configure(file int) (*Device, error) {
	control, err := openControl()
	if err != nil {
		return nil, err
	}
	defer closeFD(control)
	config := unix.LoopConfig{
		Fd: uint32(file), Size: BlockBytes,
		Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO},
	}
	for number := firstNumber; number < firstNumber+maxDevices; number++ {
		name := "loop" + strconv.Itoa(number)
		if _, err := os.Stat("/sys/block/" + name + "/loop"); err == nil {
			continue // bound
		}
		if err := unix.IoctlSetInt(control, unix.LOOP_CTL_ADD, number); err != nil && !errors.Is(err, unix.EEXIST) {
			return nil, fmt.Errorf("create %s: %w", name, err)
		}
		device, err := Open(name)
		if err == nil {
			if err = unix.IoctlLoopConfigure(device.fd, &config); err == nil {
				return device, nil
			}
			device.Close()
		}
		// Another process may be creating, binding or clearing the device at this moment.
		if !errors.Is(err, unix.EBUSY) && !errors.Is(err, unix.ENXIO) && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("set up %s: %w", name, err)
		}
	}
	return nil, fmt.Errorf("none of the %d loop devices from loop%d on is free", maxDevices, firstNumber)
}

// Open opens a loop device by the kernel's name for it, such as loop1003.
func Open(name string) (*Device, error) {
	path := "/dev/" + name
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		number, err := deviceNumber(name)
		if err != nil {
			return nil, err
		}
		if err := makeNode(path, unix.S_IFBLK, number); err != nil {
			return nil, err
		}
	}
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return &Device{Path: path, fd: fd}, nil
}

// Grow gives the device the size that its file has now, and returns that size in bytes.
func (d *Device) Grow() (int64, error) {
	// Asking for the status makes the kernel fetch the file's size again; older kernels use what they fetched last.
	if _, err := unix.IoctlLoopGetStatus64(d.fd); err != nil {
		return 0, fmt.Errorf("read the status of %s: %w", d.Path, err)
	}
	if err := unix.IoctlSetInt(d.fd, unix.LOOP_SET_CAPACITY, 0); err != nil {
		return 0, fmt.Errorf("grow %s: %w", d.Path, err)
	}
	return unix.Seek(d.fd, 0, unix.SEEK_END)
}

// Busy reports whether a file system or a tool such as e2fsck has claimed the device.
func (d *Device) Busy() bool {
	fd, err := unix.Open(d.Path, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0)
	if err == nil {
		closeFD(fd)
	}
	return errors.Is(err, unix.EBUSY)
}

// Close gives up this reference. A file system that is mounted from the device keeps it.
func (d *Device) Close() { closeFD(d.fd) }

// limitBacklog does what the kernel offers: strict_limit and max_bytes came with Linux 6.2.
func (d *Device) limitBacklog() {
	dir := "/sys/block/" + d.Path[len("/dev/"):] + "/"
	for _, setting := range []struct {
		name  string
		value int
	}{
		{"bdi/max_ratio", maxDirtyPercent}, {"bdi/max_bytes", maxDirtyBytes}, {"bdi/strict_limit", 1},
		{"queue/nr_requests", queuedRequests}, {"queue/max_sectors_kb", MaxRequestBytes >> 10},
	} {
		_ = os.WriteFile(dir+setting.name, []byte(strconv.Itoa(setting.value)), 0)
	}
}

func closeFD(fd int) { _ = unix.Close(fd) }
