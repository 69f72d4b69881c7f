package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// GuardCommand is the argument with which the old program is started as a guard; Dir, Exe and the process follow.
const GuardCommand = "upgrade-guard"

// StartGuard starts the guard of a process that is about to become the new program. The command starts itself once more and ends, so that the
// guard is no child of that process, which would not know what to do with it.
func (s Slot) StartGuard(ctx context.Context, pid int) error {
	cmd := exec.CommandContext(ctx, s.Running, GuardCommand, s.Dir, s.Exe, strconv.Itoa(pid))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("start the guard of the new binary: %w: %s", err, out)
	}
	return nil
}

// Guard ends a process that is still on trial after a while: it hangs. Its file was never put in place, so the init system then starts the old one.
// It returns when the trial is over, or the process is.
func (s Slot) Guard(pid int, within time.Duration) error {
	process, err := os.FindProcess(pid) // holds on to this very process, where the kernel lets it
	if err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < within; time.Sleep(time.Second) {
		if r, err := s.Read(); err == nil && r.State != Trying {
			return nil
		}
		if errors.Is(process.Signal(syscall.Signal(0)), os.ErrProcessDone) {
			return nil
		}
	}
	// Written first, for the old program reads it as soon as this process has ended. On a full disk it goes on as ever without.
	err = s.End(Failed, fmt.Sprintf("it was not healthy within %s", within))
	return errors.Join(err, process.Kill())
}
