package migrate

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
)

// CopyCommand is the hidden subcommand of `atoll volume` that calls copytree.Copy with its two arguments.
const CopyCommand = "copy-tree"

// CopyInChild runs CopyCommand. When ctx ends it kills the child and does not wait: a process whose write to a volume is
// blocked cannot die until the volume goes on.
func CopyInChild(ctx context.Context, from, to string) error {
	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "volume", CopyCommand, from, to)
	cmd.Args[0], cmd.Env, cmd.Stderr = "atoll", []string{}, &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	ended := make(chan error, 1)
	go func() {
		// The signal comes when the thread that has started the child ends.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		ended <- cmd.Run()
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-ended:
		if text := strings.TrimSpace(output.String()); err != nil && text != "" {
			return errors.New(strings.TrimPrefix(text, "Error: "))
		}
		return err
	}
}
