package unlock

import (
	"context"
	"errors"
	"os/exec"

	"github.com/atollhq/atoll/internal/remedy"
)

// ErrCannotUnlock is returned for a binary that would leave the node locked at its next boot.
var ErrCannotUnlock = remedy.Wrap(errors.New("that version cannot unlock this node's encrypted disk"),
	"choose a newer version, or first replace the encrypted nodes by unencrypted ones")

// CheckBinary asks another version of atoll whether it understands the vault. An upgrade's trial would not show that,
// because the kernel keeps the key until the next boot. Errors: ErrCannotUnlock.
func (v Vault) CheckBinary(ctx context.Context, binary string) error {
	if !v.Encrypted() {
		return nil
	}
	err := exec.CommandContext(ctx, binary, "disk", "check", "--data-dir", v.DataDir).Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		return ErrCannotUnlock
	}
	return err
}
