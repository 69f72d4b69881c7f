package ext4

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
)

// ErrNotOnline means that the file system can grow only while it is not mounted.
var ErrNotOnline = errors.New("atoll lacks CAP_SYS_RESOURCE, which the kernel requires to grow a mounted file system")

// GrowsOnline reports whether the kernel lets this process grow a mounted file system.
func GrowsOnline() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// GrowMounted makes a mounted file system fill its device. The journal makes this safe against a power cut.
// Errors: ErrNotOnline.
func (t Tools) GrowMounted(ctx context.Context, device string) error {
	if block, err := readSuperblock(device); err != nil || !block.canGrow() {
		return err
	}
	if !GrowsOnline() {
		return remedy.Wrap(ErrNotOnline, "restart the pods that use the claim by draining their node: the file system grows when it is next mounted")
	}
	return t.run(ctx, "resize2fs", device)
}

// GrowUnmounted is the fallback for a node on which GrowsOnline is false. Errors: ErrDamaged.
func (t Tools) GrowUnmounted(ctx context.Context, device string) error {
	if block, err := readSuperblock(device); err != nil || !block.canGrow() {
		return err
	}
	if err := t.fsck(ctx, "-fp", device); err != nil {
		return err
	}
	// -f skips a test of whether the check is newer than the last mount, which depends on the nodes' clocks.
	return t.run(ctx, "resize2fs", "-f", device)
}
