package passthrough

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/contract/settings"
)

// Descriptor types and class codes of USB 2.0, section 9.6.
const (
	deviceDescriptor    = 1
	interfaceDescriptor = 4
	storageClass        = 0x08
	hubClass            = 0x09
)

func (s *scanner) findUSB(c settings.DeviceClass) {
	for _, dir := range s.list("sys/bus/usb/devices") {
		isInterface := strings.Contains(filepath.Base(dir), ":")
		if isInterface || !strings.EqualFold(s.read(dir, "idVendor"), c.USB.Vendor) ||
			!strings.EqualFold(s.read(dir, "idProduct"), c.USB.Product) {
			continue
		}
		if serial := s.read(dir, "serial"); c.USB.SerialNumber == "" || c.USB.SerialNumber == serial {
			model := strings.ToLower(c.USB.Vendor + ":" + c.USB.Product)
			s.addUSB(dir, device{
				class: c.Name, id: fmt.Sprintf("%s %+q", model, serial), port: "USB " + model + " in port " + filepath.Base(dir),
				plug: "number " + s.read(dir, "devnum"),
			})
		}
	}
}

func (s *scanner) addUSB(dir string, d device) {
	const try = "check vendor and product in the SiteSettings against `lsusb`"
	descriptors, err := os.ReadFile(filepath.Join(dir, "descriptors"))
	if !s.check(err) {
		return
	}
	classes := usbClasses(descriptors)
	if slices.Contains(classes, hubClass) {
		s.refuse(d, "the device is a hub", try)
		return
	}
	nodes, servesHost := s.usbNodes(dir)
	// Through the raw node a pod could detach the kernel's driver, and read the disk or cut the uplink.
	if servesHost || slices.Contains(classes, storageClass) {
		nodes = slices.DeleteFunc(nodes, func(n deviceNode) bool { return n.kind == "usb" })
		d.plug += ", no raw access" // restarts a container that got the raw node before the driver had bound
		if len(nodes) == 0 {
			s.refuse(d, "the device is a disk or a network adapter", try)
		}
	}
	if d.nodes = nodes; len(nodes) > 0 {
		s.add(d)
	}
}

// usbNodes returns the device nodes of a USB device in the order of its interfaces, and whether a driver has made a
// disk or a network interface of the device.
func (s *scanner) usbNodes(link string) (nodes []deviceNode, servesHost bool) {
	top, err := filepath.EvalSymlinks(link)
	if !s.check(err) {
		return nil, false
	}
	s.check(filepath.WalkDir(top, func(dir string, entry fs.DirEntry, err error) error {
		if !s.check(err) || !entry.IsDir() {
			return nil
		}
		switch name := entry.Name(); {
		case name == "block", name == "scsi_host", name == "mmc_host", name == "net":
			servesHost = true
			return fs.SkipDir
		case name == "power_supply": // reading a battery's uevent sends a request to the device
			return fs.SkipDir
		case name == "power", name == "capabilities", strings.HasPrefix(name, "ep_"): // many files and no node
			return fs.SkipDir
		}
		if node, ok := s.node(dir); ok {
			nodes = append(nodes, node)
		}
		return nil
	}))
	return nodes, servesHost
}

// usbClasses returns the class codes of a device and of the interfaces of all its configurations. Unlike the interfaces
// in sysfs, the descriptors are complete from the start, and include configurations that a pod could switch to.
func usbClasses(descriptors []byte) (classes []byte) {
	for rest := descriptors; len(rest) >= 2 && rest[0] >= 2; rest = rest[min(int(rest[0]), len(rest)):] {
		if rest[1] == deviceDescriptor && len(rest) > 4 {
			classes = append(classes, rest[4])
		} else if rest[1] == interfaceDescriptor && len(rest) > 5 {
			classes = append(classes, rest[5])
		}
	}
	return classes
}
