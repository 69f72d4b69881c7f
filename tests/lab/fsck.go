package lab

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
)

// CheckDisk runs e2fsck on the disk of a node that is off, as a distribution does when it boots after FailDisk.
func (n *Node) CheckDisk(ctx context.Context) error {
	r, err := n.record()
	if err != nil {
		return err
	}
	if r.Init.alive() {
		return errors.New("check the disk of " + n.Name() + ": the node is on")
	}
	if err := n.waitDiskFree(ctx, r); err != nil {
		return err
	}
	const repaired = 1
	cmd := exec.CommandContext(ctx, "e2fsck", "-p", n.diskImage())
	if out, err := cmd.CombinedOutput(); err != nil && cmd.ProcessState.ExitCode() != repaired {
		return fmt.Errorf("check the disk of %s: %w: %s", n.Name(), err, out)
	}
	return nil
}
