package passthrough

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// mknod makes the device 0:0, which needs no privileges.
func (h host) mknod(paths ...string) {
	for _, path := range paths {
		path = filepath.Join(h.root, path)
		checktest.NoError(h.t, os.MkdirAll(filepath.Dir(path), 0o755))
		checktest.NoError(h.t, unix.Mknod(path, unix.S_IFCHR|0o600, 0))
	}
}

func pathClass(name, path string) settings.DeviceClass {
	return settings.DeviceClass{Name: name, CharacterDevice: &settings.CharacterDevice{Path: path}}
}

func TestCharacterDevices(t *testing.T) {
	h := newHost(t)
	h.mknod("dev/kvm", "dev/kvm2", "dev/accel/accel0", "dev/accel/accel1", "dev/mem", "dev/memx0")
	h.link("dev/accel/by-path/first", "dev/accel/accel0")
	h.link("dev/accel/default", "dev/accel/accel0")
	h.write("dev/file", "")
	for path, want := range map[string]string{
		"/dev/kvm":           "c: device=/dev/kvm",
		"/dev/accel/*":       "c: device=/dev/accel/accel0\nc: device=/dev/accel/accel1",
		"/dev/absent":        "",
		"/dev/absent/*":      "",
		"/dev/me*":           "c: device=/dev/memx0\n/dev/mem exposes the node's memory or kernel",
		"/dev/accel":         "the file is not a character device",
		"/dev/fi*":           "the file is not a character device",
		"/dev/accel/default": "the file is a symbolic link",
	} {
		wantEqual(t, h.scan(pathClass("c", path)), want)
	}
	wantEqual(t, h.scan(pathClass("any", "/dev/accel/*"), pathClass("second", "/dev/accel/accel1")),
		"second: device=/dev/accel/accel1\nany: device=/dev/accel/accel0")
}

func TestCharacterDeviceUnderAnotherName(t *testing.T) {
	h := newHost(t)
	h.mknod("dev/fpga0")
	for name, want := range map[string]string{
		"xdma0": "c: device=/dev/fpga0",
		"mem":   "/dev/mem exposes the node's memory or kernel",
		"ng0n1": "/dev/ng0n1 gives access to the node's disks",
	} {
		h.write("sys/dev/char/0:0/uevent", uevent(0, 0, name))
		wantEqual(t, h.scan(pathClass("c", "/dev/fpga0")), want)
	}
}

func TestCharacterDevicesAreSharedOnRequest(t *testing.T) {
	h := newHost(t)
	h.mknod("dev/kvm")
	for _, shared := range []bool{false, true} {
		class := pathClass("c", "/dev/kvm")
		class.CharacterDevice.Shared = shared
		devices, _, err := scan(h.root, "n1", []settings.DeviceClass{class})
		if err != nil || len(devices) != 1 || devices[0].shared != shared {
			t.Errorf("with shared: %t, the scan finds %v: %v", shared, devices, err)
		}
	}
}
