package passthrough

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// host is a directory laid out like the sysfs of Linux 6.1.
type host struct {
	t    *testing.T
	root string
}

func newHost(t *testing.T) host { return host{t, t.TempDir()} }

func (h host) write(path, content string) {
	path = filepath.Join(h.root, path)
	checktest.NoError(h.t, os.MkdirAll(filepath.Dir(path), 0o755))
	checktest.NoError(h.t, os.WriteFile(path, []byte(content), 0o644))
}

func (h host) link(path, target string) {
	path = filepath.Join(h.root, path)
	checktest.NoError(h.t, os.MkdirAll(filepath.Dir(path), 0o755))
	checktest.NoError(h.t, os.Symlink(filepath.Join(h.root, target), path))
}

func uevent(major, minor int, name string) string {
	return fmt.Sprintf("MAJOR=%d\nMINOR=%d\nDEVNAME=%s\n", major, minor, name)
}

// gadget is a USB device. Its children are uevent files by directory.
type gadget struct {
	model, serial string
	class         byte
	interfaces    []byte
	children      map[string]string
}

func ftdi(serial string, minor int) gadget {
	name := fmt.Sprint("ttyUSB", minor)
	return gadget{"0403:6001", serial, 0, []byte{0xff}, map[string]string{"1.0/" + name + "/tty/" + name: uevent(188, minor, name)}}
}

func (g gadget) descriptors() []byte {
	data := append([]byte{18, 1, 0, 2, g.class}, make([]byte, 13)...)
	data = append(data, 9, 2, 0, 0, 1, 1, 0, 0x80, 50)
	for i, class := range g.interfaces {
		data = append(data, 9, 4, byte(i), 0, 1, class, 0, 0, 0, 7, 5, 0x81, 2, 8, 0, 9)
	}
	return data
}

func (h host) plug(port string, number int, g gadget) {
	dir := "sys/devices/pci0000:00/0000:00:14.0/usb1/" + port
	vendor, product, _ := strings.Cut(g.model, ":")
	for name, content := range map[string]string{
		"idVendor": vendor + "\n", "idProduct": product + "\n", "devnum": fmt.Sprintln(number), "descriptors": string(g.descriptors()),
		"uevent": uevent(189, number-1, fmt.Sprintf("bus/usb/001/%03d", number)) + "DEVTYPE=usb_device\n",
	} {
		h.write(dir+"/"+name, content)
	}
	if g.serial != "" {
		h.write(dir+"/serial", g.serial+"\n")
	}
	for child, content := range g.children {
		h.write(dir+"/"+port+":"+child+"/uevent", content)
	}
	h.link(dir+"/subsystem", "sys/bus/usb")
	h.link("sys/bus/usb/devices/"+port, dir)
}

func (h host) unplug(port string) {
	checktest.NoError(h.t, os.Remove(filepath.Join(h.root, "sys/bus/usb/devices", port)))
	checktest.NoError(h.t, os.RemoveAll(filepath.Join(h.root, "sys/devices/pci0000:00/0000:00:14.0/usb1", port)))
}

// scan returns a line for each device and each refusal.
func (h host) scan(classes ...settings.DeviceClass) string {
	devices, refused, err := scan(h.root, "n1", classes)
	checktest.NoError(h.t, err)
	var lines []string
	for _, d := range devices {
		line := d.class + ":"
		for _, n := range d.nodes {
			line += fmt.Sprintf(" %s=%s", n.kind, n.path)
		}
		lines = append(lines, line)
	}
	for _, err := range refused {
		_, cause, _ := strings.Cut(err.Error(), "because ")
		lines = append(lines, cause)
	}
	return strings.Join(lines, "\n")
}

func usbClass(name, model, serial string) settings.DeviceClass {
	vendor, product, _ := strings.Cut(model, ":")
	return settings.DeviceClass{Name: name, USB: &settings.USBDevice{Vendor: vendor, Product: product, SerialNumber: serial}}
}

func wantEqual(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestUSBNodes(t *testing.T) {
	const raw, disk = "c: usb=/dev/bus/usb/001/005", "the device is a disk or a network adapter"
	const hid, sda = "1.0/0003:05E0:1200.0001/", "1.0/host0/target0:0:0/0:0:0:0/block/sda"
	for name, row := range map[string]struct {
		class      byte
		interfaces []byte
		children   map[string]string
		want       string
	}{
		"serial adapter": {0, []byte{0xff}, ftdi("", 3).children, raw + " tty=/dev/ttyUSB3"},
		"keyboard scanner": {0, []byte{3}, map[string]string{
			hid + "hidraw/hidraw2": uevent(246, 2, "hidraw2"), hid + "input/input9/event7": uevent(13, 71, "input/event7"),
			hid + "input/input9/mouse0": uevent(13, 32, "input/mouse0"),
		}, raw + " hidraw=/dev/hidraw2 event=/dev/input/event7"},
		"printer":           {0, []byte{7}, map[string]string{"1.0/usbmisc/lp0": uevent(180, 0, "usb/lp0")}, raw + " lp=/dev/usb/lp0"},
		"no driver":         {0, []byte{0xff}, nil, raw},
		"hub":               {9, []byte{9}, nil, "the device is a hub"},
		"stick":             {0, []byte{8}, map[string]string{sda: uevent(8, 0, "sda")}, disk},
		"stick, no driver":  {0, []byte{8}, nil, disk},
		"vendor's own disk": {0, []byte{0xff}, map[string]string{sda: uevent(8, 0, "sda")}, disk},
		"network adapter":   {0, []byte{0xff}, map[string]string{"1.0/net/eth1": "INTERFACE=eth1\n"}, disk},
		"scale with a driver disk": {0xef, []byte{2, 10, 8}, map[string]string{
			"1.0/tty/ttyACM0": uevent(166, 0, "ttyACM0"), "1.2/host0/0:0:0:0/scsi_generic/sg0": uevent(21, 0, "sg0"),
		}, "c: tty=/dev/ttyACM0"},
		"line breaks in a name": {0, []byte{3}, map[string]string{hid: "DRIVER=hid\nHID_NAME=x\n" + uevent(1, 1, "tty9")}, raw},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			h.plug("1-1", 2, ftdi("", 0))
			h.plug("1-2", 5, gadget{"05e0:1200", "", row.class, row.interfaces, row.children})
			wantEqual(t, h.scan(usbClass("c", "05E0:1200", "")), row.want)
		})
	}
}

func TestDeviceBelongsToTheNarrowestClass(t *testing.T) {
	h := newHost(t)
	h.plug("1-1", 2, ftdi("A1", 0))
	h.plug("1-2", 3, ftdi("B2", 1))
	elsewhere := usbClass("elsewhere", "0403:6001", "A1")
	elsewhere.Node = "n2"
	wantEqual(t, h.scan(usbClass("any", "0403:6001", ""), elsewhere, usbClass("scale", "0403:6001", "B2")),
		"scale: usb=/dev/bus/usb/001/003 tty=/dev/ttyUSB1\nany: usb=/dev/bus/usb/001/002 tty=/dev/ttyUSB0")
}

func TestSerialPorts(t *testing.T) {
	h := newHost(t)
	h.write("dev/ttyS3", "")
	for i, uart := range []string{"4", "4", "0"} {
		h.write(fmt.Sprintf("sys/class/tty/ttyS%d/type", i), uart+"\n")
		// 0:0 is the one character device that any user may create.
		checktest.NoError(t, unix.Mknod(fmt.Sprintf("%s/dev/ttyS%d", h.root, i), unix.S_IFCHR|0o600, 0))
	}
	h.write("sys/class/tty/console/active", "tty0 ttyS0\n")
	for i, want := range []string{"the port is the kernel's console", "c: tty=/dev/ttyS1", "", "the file is not a character device", ""} {
		wantEqual(t, h.scan(settings.DeviceClass{Name: "c", SerialPort: &settings.SerialPort{Path: fmt.Sprint("/dev/ttyS", i)}}), want)
	}
}

func TestGPUs(t *testing.T) {
	h := newHost(t)
	h.write("sys/class/drm/version", "drm 1.1.0\n")
	for i, vendor := range []string{"0x8086", "0x1002"} {
		gpu := fmt.Sprintf("sys/devices/pci0000:00/0000:00:0%d.0", i)
		h.write(gpu+"/vendor", vendor+"\n")
		for name, minor := range map[string]int{fmt.Sprint("card", i): i, fmt.Sprint("renderD", 128+i): 128 + i} {
			h.write(gpu+"/drm/"+name+"/uevent", uevent(226, minor, "dri/"+name))
			h.link(gpu+"/drm/"+name+"/device", gpu)
			h.link("sys/class/drm/"+name, gpu+"/drm/"+name)
		}
	}
	wantEqual(t, h.scan(settings.DeviceClass{Name: "any", GPU: &settings.GPU{}}, settings.DeviceClass{Name: "amd", GPU: &settings.GPU{Vendor: "1002"}}),
		"amd: render=/dev/dri/renderD129\nany: render=/dev/dri/renderD128")
}

func TestDevicesFitOneSlice(t *testing.T) {
	h := newHost(t)
	for i := range 129 {
		h.plug(fmt.Sprint("1-", i), i+1, gadget{model: "0403:6001"})
	}
	if got := h.scan(usbClass("c", "0403:6001", "")); strings.Count(got, "c: ") != 128 || !strings.HasSuffix(got, "has 128 devices already") {
		t.Error(got)
	}
}

func FuzzUSBClasses(f *testing.F) {
	f.Add([]byte{0, 4})
	f.Add([]byte{200, 4, 0})
	f.Fuzz(func(t *testing.T, tail []byte) {
		if classes := usbClasses(append(gadget{interfaces: []byte{3, 8}}.descriptors(), tail...)); !slices.Contains(classes, storageClass) {
			t.Errorf("the storage interface is missing from %v", classes)
		}
	})
}
