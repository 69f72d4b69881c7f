package passthrough

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func (s *scanner) findCharacterDevices(c settings.DeviceClass) {
	prefix, wildcard := strings.CutSuffix(c.CharacterDevice.Path, "*")
	if !wildcard {
		s.findCharacterDevice(c, prefix)
		return
	}
	dir, _ := filepath.Split(prefix)
	for _, entry := range s.list(dir) {
		if path := dir + filepath.Base(entry); strings.HasPrefix(path, prefix) {
			s.findCharacterDevice(c, path)
		}
	}
}

// findCharacterDevice never opens the file: opening a watchdog, for one, would reset the node.
func (s *scanner) findCharacterDevice(c settings.DeviceClass, path string) {
	var stat unix.Stat_t
	err := unix.Lstat(filepath.Join(s.root, path), &stat)
	if !s.check(err) {
		return
	}
	node := deviceNode{"device", path, int64(unix.Major(stat.Rdev)), int64(unix.Minor(stat.Rdev))}
	d := device{
		class: c.Name, id: path, port: path, plug: "inode " + strconv.FormatUint(stat.Ino, 10),
		shared: c.CharacterDevice.Shared, nodes: []deviceNode{node},
	}
	switch fileType := stat.Mode & unix.S_IFMT; {
	case fileType == unix.S_IFCHR:
		s.addUnlessRefused(d, path, s.kernelPath(node))
	case c.CharacterDevice.Wildcard() && (fileType == unix.S_IFDIR || fileType == unix.S_IFLNK):
		// udev puts links, and directories of links, beside the devices.
	case fileType == unix.S_IFLNK:
		s.refuse(d, "the file is a symbolic link", "set characterDevice.path in the SiteSettings to the link's target")
	default:
		s.refuse(d, "the file is not a character device", "correct characterDevice.path in the SiteSettings")
	}
}

func (s *scanner) addUnlessRefused(d device, paths ...string) {
	for _, path := range paths {
		if why, refused := settings.RefuseDevice(path); refused {
			s.refuse(d, path+" "+why.Cause, why.Remedy)
			return
		}
	}
	s.add(d)
}

// kernelPath returns the kernel's own name for a device number, since mknod can give /dev/mem any name. The result is
// empty for a driver that registers nothing in sysfs.
func (s *scanner) kernelPath(n deviceNode) string {
	uevent := s.read(s.root, fmt.Sprintf("sys/dev/char/%d:%d/uevent", n.major, n.minor))
	for line := range strings.SplitSeq(uevent, "\n") {
		if name, ok := strings.CutPrefix(line, "DEVNAME="); ok {
			return "/dev/" + name
		}
	}
	return ""
}
