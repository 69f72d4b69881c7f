// Package drive controls the emulated drive of a node: a FUSE file between the node's loop device and its disk image.
// A fault there is below the file system, as that of real hardware is, and touches no other disk of the host.
//
// Package server serves the file. It is separate because go-fuse opens descriptors in every binary that links it.
package drive

import (
	"encoding/json"
	"time"

	"golang.org/x/sys/unix"
)

// File is the name of the drive's content in its directory.
const File = "disk"

// Fault is what is wrong with a drive. The zero value is a sound drive.
type Fault struct {
	Hang           bool          // requests wait until the fault ends
	Errors         bool          // requests fail with EIO
	Flush          time.Duration // added to each flush
	BytesPerSecond int64         // of reads and writes together; 0 is unlimited
}

// Set returns when the drive that is mounted on dir has the fault. The attribute is the directory's, because a hung
// write holds the lock of the file.
func Set(dir string, fault Fault) error {
	value, err := json.Marshal(fault)
	if err != nil {
		return err
	}
	return unix.Setxattr(dir, "user.fault", value, 0)
}
