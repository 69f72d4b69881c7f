package settings

import (
	"regexp"
	"strings"
)

// CharacterDevice selects device nodes by path. A path that ends in * selects each match as a device of its own.
type CharacterDevice struct {
	Path string `json:"path"`
	// Shared lets any number of pods use a device at once.
	Shared bool `json:"shared,omitempty"`
}

// Wildcard reports whether the path can match several devices.
func (c CharacterDevice) Wildcard() bool { return strings.HasSuffix(c.Path, "*") }

// DeviceRefusal says why no CharacterDevice may select a device. Cause follows the device's name in a sentence.
type DeviceRefusal struct{ Cause, Remedy string }

const usePrivileges = "list other devices; an app that needs this one must run as a privileged pod"

// refusedDevices guard against mistakes, and cannot be complete: each vendor's driver chooses its own names, which also
// rules out a list of allowed devices. The author of the SiteSettings can run privileged pods anyway.
var refusedDevices = []struct {
	paths *regexp.Regexp
	DeviceRefusal
}{
	{
		devicePaths(`k?mem|port|kmsg|nvram|snapshot|userfaultfd|cpu/.*|dax[\d.]*`),
		DeviceRefusal{"exposes the node's memory or kernel", usePrivileges},
	},
	{
		devicePaths(`(sd|vd|xvd)[a-z]{0,2}|sg|sr|md|dm-|nbd|zram|zfs|btrfs-control|ng(\d+n)?|ubi(\d*_.*)?|` +
			`(nvme|mmcblk|loop|mtd|ublk|megaraid|bsg/|mapper/|disk/|block/).*`),
		DeviceRefusal{"gives access to the node's disks", "give the pod a PersistentVolumeClaim"},
	},
	{
		devicePaths(`watchdog|tpm|tpmrm|rtc|ipmi|mei|rfkill`),
		DeviceRefusal{"controls the node's power, clock, radios or keys", usePrivileges},
	},
	{
		devicePaths(`console|tty|vcs[au]?|hvc|ptmx|pts/.*|uinput|uhid`),
		DeviceRefusal{"gives access to the node's terminals", usePrivileges},
	},
	{
		// A path would bypass the checks of those classes, and give one device to two classes.
		devicePaths(`hidraw|(tty|bus/usb/|input/|usb/lp|dri/renderD).*`),
		DeviceRefusal{"belongs to another type of class", "select the device with usb, serialPort or gpu"},
	},
}

// devicePaths matches names below /dev, with any number and an optional wildcard.
func devicePaths(names string) *regexp.Regexp {
	return regexp.MustCompile(`^/dev/(` + names + `)\d*\*?$`)
}

// RefuseDevice judges a path below /dev by name alone, so that a push and a node apply the same list.
func RefuseDevice(path string) (why DeviceRefusal, refused bool) {
	for _, r := range refusedDevices {
		if r.paths.MatchString(path) {
			return r.DeviceRefusal, true
		}
	}
	return DeviceRefusal{}, false
}
