package passthrough

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	resourceapi "k8s.io/api/resource/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
)

// device is one piece of hardware of a class.
type device struct {
	class  string
	id     string // stays the same in another port; equal for identical devices without a serial number
	port   string // unique on the node
	plug   string // changes each time that the device is plugged in
	shared bool   // several pods can use the device at once
	nodes  []deviceNode
}

// deviceNode is a character device. No other type ever reaches a pod.
type deviceNode struct {
	kind         string // the file name in the class's directory in the container
	path         string // on the host
	major, minor int64
}

// scanner reads the hardware of the host whose file system is at root. Each scan needs a new scanner.
type scanner struct {
	root string

	devices []device
	refused []error // devices of a class that no pod may have
	err     error
}

// scan finds the devices of the classes that apply to a node. After an error the result is incomplete, and must not
// be taken for unplugged devices.
func scan(root, node string, classes []settings.DeviceClass) (devices []device, refused []error, err error) {
	s := scanner{root: root}
	for _, c := range bySpecificity(classes) {
		switch {
		case c.Node != "" && c.Node != node:
		case c.USB != nil:
			s.findUSB(c)
		case c.SerialPort != nil:
			s.findSerialPort(c)
		case c.GPU != nil:
			s.findGPUs(c)
		case c.CharacterDevice != nil:
			s.findCharacterDevices(c)
		}
	}
	return s.devices, s.refused, s.err
}

// bySpecificity sorts narrow classes first, since a device belongs to the first class that selects the device.
func bySpecificity(classes []settings.DeviceClass) []settings.DeviceClass {
	rank := func(c settings.DeviceClass) (n int) {
		if (c.USB != nil && c.USB.SerialNumber != "") || (c.GPU != nil && c.GPU.Vendor != "") ||
			(c.CharacterDevice != nil && !c.CharacterDevice.Wildcard()) {
			n += 2
		}
		if c.Node != "" {
			n++
		}
		return n
	}
	return slices.SortedStableFunc(slices.Values(classes), func(a, b settings.DeviceClass) int {
		return cmp.Compare(rank(b), rank(a))
	})
}

func (s *scanner) add(d device) {
	switch {
	case slices.ContainsFunc(s.devices, func(other device) bool { return other.port == d.port }):
	case len(s.devices) == resourceapi.ResourceSliceMaxDevices:
		s.refuse(d, fmt.Sprintf("the node has %d devices already", len(s.devices)), "move devices to another node")
	default:
		s.devices = append(s.devices, d)
	}
}

func (s *scanner) refuse(d device, cause, try string) {
	err := fmt.Errorf("device class %s: pods do not get %s, because %s", d.class, d.port, cause)
	s.refused = append(s.refused, remedy.Wrap(err, "%s", try))
}

func (s *scanner) findSerialPort(c settings.DeviceClass) {
	path := c.SerialPort.Path
	var stat unix.Stat_t
	if !s.check(unix.Lstat(filepath.Join(s.root, path), &stat)) {
		return
	}
	name, ttys := filepath.Base(path), filepath.Join(s.root, "sys/class/tty")
	d := device{class: c.Name, id: path, port: path, plug: "inode " + strconv.FormatUint(stat.Ino, 10)}
	switch {
	case stat.Mode&unix.S_IFMT != unix.S_IFCHR:
		s.refuse(d, "the file is not a character device", "correct serialPort.path in the SiteSettings")
	case s.read(ttys, name, "type") == "0": // Linux creates ttyS0 to ttyS3 even where the board has no UART
	case slices.Contains(strings.Fields(s.read(ttys, "console/active")), name):
		s.refuse(d, "the port is the kernel's console", "use another port, or remove console="+name+" from the kernel's command line")
	default:
		d.nodes = []deviceNode{{"tty", path, int64(unix.Major(stat.Rdev)), int64(unix.Minor(stat.Rdev))}}
		s.add(d)
	}
}

func (s *scanner) findGPUs(c settings.DeviceClass) {
	for _, dir := range s.list("sys/class/drm") {
		node, ok := s.node(dir)
		if !ok || node.kind != "render" {
			continue
		}
		if c.GPU.Vendor != "" && !strings.EqualFold(s.read(dir, "device/vendor"), "0x"+c.GPU.Vendor) {
			continue
		}
		// The bus address identifies a GPU; the numbers of render nodes follow the order in which drivers load.
		if parent, err := filepath.EvalSymlinks(filepath.Join(dir, "device")); s.check(err) {
			id := filepath.Base(parent)
			s.add(device{class: c.Name, id: id, port: "GPU " + id, plug: node.path, shared: true, nodes: []deviceNode{node}})
		}
	}
}

// nodeKinds are the only nodes of USB devices and GPUs that pods get, by the start of their name below /dev.
var nodeKinds = []struct{ prefix, kind string }{
	{"bus/usb/", "usb"}, {"tty", "tty"}, {"hidraw", "hidraw"}, {"input/event", "event"}, {"usb/lp", "lp"},
	{"dri/renderD", "render"},
}

// node returns the device node of a directory in sysfs, if the directory has one that pods may get.
func (s *scanner) node(dir string) (deviceNode, bool) {
	values := map[string]string{}
	for line := range strings.SplitSeq(s.read(dir, "uevent"), "\n") {
		// The kernel writes the numbers first. Later lines can hold a device's own text, line breaks included.
		key, value, _ := strings.Cut(line, "=")
		if key != "MAJOR" && key != "MINOR" && key != "DEVNAME" {
			break
		}
		values[key] = value
	}
	major, majorErr := strconv.ParseInt(values["MAJOR"], 10, 32)
	minor, minorErr := strconv.ParseInt(values["MINOR"], 10, 32)
	for _, k := range nodeKinds {
		if majorErr == nil && minorErr == nil && strings.HasPrefix(values["DEVNAME"], k.prefix) {
			return deviceNode{k.kind, "/dev/" + values["DEVNAME"], major, minor}, true
		}
	}
	return deviceNode{}, false
}

// list returns the paths of the entries of a directory below the root.
func (s *scanner) list(dir string) (paths []string) {
	entries, err := os.ReadDir(filepath.Join(s.root, dir))
	s.check(err)
	for _, entry := range entries {
		paths = append(paths, filepath.Join(s.root, dir, entry.Name()))
	}
	return paths
}

// read returns an attribute without surrounding space, or "" if there is none.
func (s *scanner) read(path ...string) string {
	data, err := os.ReadFile(filepath.Join(path...))
	s.check(err)
	return strings.TrimSpace(string(data))
}

// check reports success. A file that is missing, or disappears while being read, is no failure of the scan.
func (s *scanner) check(err error) bool {
	absent := errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ENOTDIR)
	if err != nil && !absent && s.err == nil {
		s.err = fmt.Errorf("scan for devices: %w", err)
	}
	return err == nil
}
