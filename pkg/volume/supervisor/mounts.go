package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/device/loop"
	"github.com/atollhq/atoll/pkg/volume/ext4"
)

// An attachment is named "atoll-volume.<random>.<volume>". That is also the name of its loop device's backing file, so
// the kernel knows which volume is mounted where, and atoll keeps no record that could be wrong after a crash.
const (
	attachmentPrefix      = "atoll-volume."
	attachmentRandomBytes = 12
)

const trimInterval = 24 * time.Hour

// Mount is a replicated volume's entry in the node's mount table. Bind mounts are entries of their own.
type Mount struct {
	Volume string
	Dir    string // without symbolic links
	// Broken means that writes fail for good: the replicator has died, the engine has stopped, or ext4 has found
	// damage. The pods must be restarted on a new mount. The first two causes show only while State.Known is set.
	Broken bool
	// Damaged is the third cause alone, on the device that the volume has now.
	Damaged bool

	attachment string
}

// Mounts lists the mounts of replicated volumes. It never waits for a volume.
func (s *Supervisor) Mounts() ([]Mount, error) {
	table, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("ext4"))
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	devices, err := loop.List()
	if err != nil {
		return nil, fmt.Errorf("list loop devices: %w", err)
	}
	// After the table: an attachment is in the state before it is mounted.
	state := s.State()
	var mounts []Mount
	for _, entry := range table {
		for _, device := range devices {
			rest, ours := strings.CutPrefix(device.File, attachmentPrefix)
			if ours && device.Number == unix.Mkdev(uint32(entry.Major), uint32(entry.Minor)) {
				_, volume, _ := strings.Cut(rest, ".")
				detached, damaged := state.Known && state.Volumes[volume].Attachment != device.File, ext4.HasErrors(device.Name)
				mounts = append(mounts, Mount{
					Volume: volume, Dir: entry.Mountpoint, Broken: detached || damaged, Damaged: damaged && !detached, attachment: device.File,
				})
			}
		}
	}
	return mounts, nil
}

// clear unmounts the replicated volumes on dir from the top down, and stops at a sound mount of the attachment keep.
func (s *Supervisor) clear(ctx context.Context, dir, keep string) (kept bool, err error) {
	// Only the parent is resolved, because a broken file system answers even stat with an error.
	parent, err := filepath.EvalSymlinks(filepath.Dir(filepath.Clean(dir)))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	dir = filepath.Join(parent, filepath.Base(dir))
	mounts, err := s.Mounts()
	for _, m := range slices.Backward(mounts) {
		if m.Dir != dir {
			continue
		}
		if m.attachment == keep && !m.Broken {
			return true, nil
		}
		if err := s.cfg.Tools.Unmount(ctx, dir); err != nil {
			return false, err
		}
	}
	return false, err
}

// openAttached returns ErrNotMounted if the attachment has no device.
func openAttached(attachment string) (*loop.Device, error) {
	name, err := deviceOf(attachment)
	if err != nil {
		return nil, err
	}
	device, err := loop.Open(name)
	if errors.Is(err, unix.ENXIO) {
		return nil, ErrNotMounted
	} else if err != nil {
		return nil, err
	}
	// Until it was open, the device could have been cleared and given to another file.
	if again, _ := deviceOf(attachment); again != name {
		device.Close()
		return nil, ErrNotMounted
	}
	return device, nil
}

func deviceOf(attachment string) (string, error) {
	devices, err := loop.List()
	if err != nil {
		return "", fmt.Errorf("list loop devices: %w", err)
	}
	for _, device := range devices {
		if device.File == attachment {
			return device.Name, nil
		}
	}
	return "", ErrNotMounted
}

// trimDaily gives the space of deleted files back to the nodes. The first round comes after an hour, for the sake of
// nodes that are switched off every night.
func (s *Supervisor) trimDaily(ctx context.Context) {
	for delay := time.Hour; retry.Sleep(ctx, delay); delay = trimInterval {
		mounts, err := s.Mounts()
		trimmed := map[string]bool{}
		for _, m := range mounts {
			if !m.Broken && !trimmed[m.Volume] {
				trimmed[m.Volume] = true
				err = errors.Join(err, s.cfg.Tools.Trim(ctx, m.Dir))
			}
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn("the space of deleted files was not freed", "err", err)
		}
	}
}
