package diskqueue

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"github.com/prometheus/procfs/blockdevice"
	"golang.org/x/sys/unix"
)

const sectorBytes = 512

// Device is a block device that is not a partition.
type Device struct{ sys, name string }

// Disk is the Device that a file system is mounted from, and a directory of that file system.
type Disk struct {
	Device
	Dir string
}

// Find returns the disks of directories, each once. A directory that is still missing counts as its nearest parent.
// File systems without a block device, such as ZFS or tmpfs, have no Disk.
func Find(dirs ...string) (disks []Disk) {
	for _, dir := range dirs {
		for !exists(dir) && dir != filepath.Dir(dir) {
			dir = filepath.Dir(dir)
		}
		device, ok := wholeDevice("/sys", filepath.Join("/sys/dev/block", deviceNumber(dir)))
		if ok && !slices.ContainsFunc(disks, func(d Disk) bool { return d.Device == device }) {
			disks = append(disks, Disk{device, dir})
		}
	}
	return disks
}

// deviceNumber returns "MAJOR:MINOR". Btrfs gives its files a made-up number, and names its device only as the source
// of the mount.
func deviceNumber(dir string) string {
	var stat unix.Stat_t
	_ = unix.Stat(dir, &stat) // no device has the number 0:0
	number := stat.Dev
	if unix.Major(number) == 0 {
		dir, _ = filepath.EvalSymlinks(dir)
		mounts, _ := mountinfo.GetMounts(mountinfo.ParentsFilter(dir))
		slices.SortStableFunc(mounts, func(a, b *mountinfo.Info) int { return len(a.Mountpoint) - len(b.Mountpoint) })
		if len(mounts) > 0 && unix.Stat(mounts[len(mounts)-1].Source, &stat) == nil && stat.Mode&unix.S_IFMT == unix.S_IFBLK {
			number = stat.Rdev
		}
	}
	return fmt.Sprintf("%d:%d", unix.Major(number), unix.Minor(number))
}

// wholeDevice follows a link of sysfs to a device or a partition.
func wholeDevice(sys, link string) (Device, bool) {
	dir, err := filepath.EvalSymlinks(link)
	if exists(filepath.Join(dir, "partition")) {
		dir = filepath.Dir(dir)
	}
	return Device{sys, filepath.Base(dir)}, err == nil
}

// queues returns the devices that queue the requests for d: d itself, or those below a logical volume or an array.
// It stops at the first queue, because dm-multipath fails requests that are larger than a path accepts.
func (d Device) queues() (all []Device) {
	if exists(d.path("mq")) {
		return []Device{d}
	}
	for _, dir := range []string{"slaves", "multipath"} {
		links, _ := filepath.Glob(d.path(dir, "*")) // the pattern is valid
		for _, link := range links {
			if lower, ok := wholeDevice(d.sys, link); ok {
				all = append(all, lower.queues()...)
			}
		}
	}
	return all
}

// Name returns the kernel's name, such as sda.
func (d Device) Name() string { return d.name }

// Number returns "MAJOR:MINOR", as cgroups name the device.
func (d Device) Number() string {
	text, _ := os.ReadFile(d.path("dev")) // no cgroup names a device that is gone
	return strings.TrimSpace(string(text))
}

func (d Device) path(names ...string) string {
	return filepath.Join(d.sys, "block", d.name, filepath.Join(names...))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Counters are a device's totals since the boot.
type Counters struct {
	At              time.Time
	Requests, Bytes int64
	// Busy is the time with a request in flight, and Waited the sum of all requests' times.
	Busy, Waited time.Duration
}

// Counters causes no I/O. A device that is gone looks idle.
func (d Device) Counters() Counters {
	var stat blockdevice.IOStats
	fs, err := blockdevice.NewFS("/proc", d.sys)
	if err == nil {
		stat, _, _ = fs.SysBlockDeviceStat(d.name)
	}
	return Counters{
		At: time.Now(), Requests: int64(stat.ReadIOs + stat.WriteIOs), Bytes: int64(stat.ReadSectors+stat.WriteSectors) * sectorBytes,
		Busy: time.Duration(stat.IOsTotalTicks) * time.Millisecond, Waited: time.Duration(stat.ReadTicks+stat.WriteTicks) * time.Millisecond,
	}
}

// Traffic is what a device has done for a while.
type Traffic struct {
	BytesPerSecond int64
	Utilisation    float64       // from 0 to 1
	Depth          float64       // the mean number of requests in flight
	Wait           time.Duration // of the mean request
}

// Since returns the traffic between two readings.
func (c Counters) Since(from Counters) Traffic {
	seconds, waited := c.At.Sub(from.At).Seconds(), c.Waited-from.Waited
	if seconds <= 0 || waited < 0 { // the kernel's times wrap around
		return Traffic{}
	}
	return Traffic{
		BytesPerSecond: int64(float64(c.Bytes-from.Bytes) / seconds), Utilisation: (c.Busy - from.Busy).Seconds() / seconds,
		Depth: waited.Seconds() / seconds, Wait: waited / time.Duration(max(c.Requests-from.Requests, 1)),
	}
}
