// Package ext4 formats, checks, mounts and grows the file system of a replicated volume.
//
// Everything that writes to the device runs in a child process. A volume with too few copies blocks writes for as long
// as that lasts, and a thread of atoll that waited in such a system call would keep atoll from exiting.
package ext4

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// MinBytes is the smallest device that has room for a journal and some files.
const MinBytes = 16 << 20

const (
	// features are spelled out so that neither the host's mke2fs.conf nor a newer e2fsprogs adds one that the oldest
	// supported kernel cannot mount, such as orphan_file: a volume moves between nodes with different kernels.
	features = "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg,sparse_super,large_file," +
		"huge_file,dir_nlink,extra_isize,metadata_csum"
	// mountOptions keep data=ordered: journal_async_commit would save one of a commit's two flushes, but the kernel
	// allows it only in modes that write data twice or show stale blocks after a crash. noatime and lazytime save
	// journal commits for timestamps. Inode tables need no zeroing, since Format has discarded the device. There is no
	// discard option, which would punch holes in three copies whenever SQLite deletes its journal; see Trim.
	mountOptions = "noatime,lazytime,noinit_itable,errors=remount-ro"
)

// ErrDamaged means that the file system has damage which only Repair may touch, because mending it can lose files.
var ErrDamaged = errors.New("the file system is damaged")

// Tools runs mke2fs, e2fsck, resize2fs, mount, umount, rmdir and fstrim.
type Tools struct {
	Dir string // holds all of them: bin/aux of the runtime bundle
}

// FormatIfUnused makes a file system, unless the device has one that was ever mounted. The caller must know from its
// own records that no earlier call has succeeded: on the device, an interrupted format looks like a lost superblock.
func (t Tools) FormatIfUnused(ctx context.Context, device string) error {
	block, err := readSuperblock(device)
	if err != nil || block.everMounted {
		return err
	}
	if block.deviceBytes < MinBytes {
		return fmt.Errorf("a file system needs at least %d MiB, and the volume has %d bytes", MinBytes>>20, block.deviceBytes)
	}
	// No blocks are reserved for root, so that pods get the size that they claimed whatever their user.
	return t.run(ctx, "mke2fs", "-q", "-F", "-T", "default", "-O", features, "-b", "4096", "-I", "256", "-i", "16384", "-m", "0",
		"-E", "discard,lazy_itable_init=1,lazy_journal_init=1", device)
}

// Check replays the journal and, if the kernel has noted errors, mends what is safe to mend. Errors: ErrDamaged.
func (t Tools) Check(ctx context.Context, device string) error {
	if err := t.fsck(ctx, "-p", device); err != nil {
		return err
	}
	// Only a full check resets the count of errors, which would make HasErrors true for every later mount.
	if block, err := readSuperblock(device); err != nil || !block.hasErrors {
		return err
	}
	return t.fsck(ctx, "-fp", device)
}

// Repair checks everything and accepts every fix. Damaged files may end up in lost+found or be lost.
func (t Tools) Repair(ctx context.Context, device string) error { return t.fsck(ctx, "-fy", device) }

func (t Tools) fsck(ctx context.Context, mode, device string) error {
	// Exit codes of e2fsck(8), which adds them up.
	const corrected, uncorrected = 1 | 2, 4
	err := t.run(ctx, "e2fsck", mode, device)
	exit, ran := errors.AsType[*exec.ExitError](err)
	if !ran || exit.ExitCode() < 0 {
		return err
	}
	if exit.ExitCode()&^corrected == 0 {
		return nil
	}
	// e2fsck reports an unreadable device and a lost superblock with the same code.
	block, readErr := readSuperblock(device)
	if readErr == nil && (exit.ExitCode()&uncorrected != 0 || !block.valid) {
		return remedy.Wrap(fmt.Errorf("%w: %w", ErrDamaged, err), "restore the volume from a backup, or repair it")
	}
	return err
}

// Mount mounts the device on an existing directory. options, as for mount(8), override the defaults.
func (t Tools) Mount(ctx context.Context, device, dir string, options []string) error {
	all := strings.Join(append([]string{mountOptions}, options...), ",")
	return t.run(ctx, "mount", "-t", "ext4", "-o", all, "--", device, dir)
}

// Unmount removes a mount, also one with open files. If it was the last, Unmount waits until everything is written.
func (t Tools) Unmount(ctx context.Context, dir string) error {
	return t.run(ctx, "umount", "-l", "--", dir)
}

// Evict removes the copies that other mount namespaces still have of a mount that was on dir, as does a container that
// mounts a parent directory without propagation. The kernel drops them when the directory is removed.
func (t Tools) Evict(ctx context.Context, dir string) error {
	info, err := os.Lstat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = t.run(ctx, "rmdir", dir)
	}
	if err != nil {
		return err
	}
	return os.Mkdir(dir, info.Mode().Perm())
}

// Trim discards the free blocks of a mounted file system, which gives their disk space back to the nodes.
func (t Tools) Trim(ctx context.Context, dir string) error { return t.run(ctx, "fstrim", dir) }
