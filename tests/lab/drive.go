package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/tests/lab/internal/drive"
)

// DriveFault is what is wrong with the hardware below a node's file system. The zero value is a sound drive.
type DriveFault = drive.Fault

// SetDrive makes the node's drive hang, fail or slow down, until the next call or the next power cut. Unlike StallDisk
// it also stops reads and flushes. The lab must have Options.Drives.
func (n *Node) SetDrive(fault DriveFault) error {
	r, err := n.record()
	switch {
	case err != nil:
	case !r.Config.Drive:
		err = remedy.Wrap(errors.New("the node has no emulated drive"), "set Options.Drives")
	case !r.Drive.alive():
		err = ErrOff
	default:
		err = drive.Set(n.mountedDrive(r), fault)
	}
	if err != nil {
		return fmt.Errorf("set the drive of %s: %w", n.Name(), err)
	}
	return nil
}

func (n *Node) driveDir() string { return filepath.Join(n.dir(), "drive") }

// mountedDrive leads into the mount namespace of the drive's process, since the lab mounts nothing on the host.
func (n *Node) mountedDrive(r nodeRecord) string {
	return fmt.Sprintf("/proc/%d/root%s", r.Drive.PID, n.driveDir())
}

// startDrive runs the drive outside the node's control groups, so that limits of the node do not slow the drive.
func (n *Node) startDrive(lab record, r *nodeRecord) error {
	if !r.Config.Drive {
		return nil
	}
	if err := os.MkdirAll(n.driveDir(), 0o700); err != nil {
		return err
	}
	h := helper{args: []string{"drive", n.diskImage(), n.driveDir()}, flags: unix.CLONE_NEWNS}
	_, err := h.start(lab, func(p process) error {
		r.Drive = p
		return n.save(*r)
	})
	if err != nil {
		return remedy.Wrap(fmt.Errorf("start the drive: %w", err), "check that the kernel has FUSE")
	}
	return lab.Tree.FavourCPU(holdGroup) // a real drive does not wait for the CPU behind busy nodes
}

// stopDrive fails the requests that hang, and returns when nothing writes to the image any more.
func (r nodeRecord) stopDrive(ctx context.Context) error {
	return poll(ctx, func() error {
		if !r.Drive.alive() {
			return nil
		}
		r.Drive.stop()
		return errors.New("the drive still runs")
	})
}
