package upgrader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// Start must be called before the node creates anything. onTrial means that this binary is new and must prove healthy.
// If another binary is due for its trial, the process executes that one and Start does not return.
func (u *Upgrader) Start(ctx context.Context, log *slog.Logger) (onTrial bool, err error) {
	what, err := u.slot.Starting()
	if errors.Is(err, upgrade.ErrRecord) {
		log.Warn("going on with this version", "err", err)
		u.recordErr, err = err, nil
	}
	if err != nil || what != upgrade.Become {
		return what == upgrade.Trial, err
	}
	if r, err := u.slot.Read(); err == nil {
		log.Info("trying another version", "version", r.Version, "attempt", r.Attempts)
	}
	if err := u.slot.StartGuard(ctx, os.Getpid()); err != nil {
		return false, err
	}
	return false, fmt.Errorf("start the new binary: %w", syscall.Exec(u.slot.Next(), os.Args, os.Environ()))
}

// Guard runs in the old binary beside a new one, and rolls back if the new one hangs. args are those after
// upgrade.GuardCommand.
func Guard(args []string) error {
	if len(args) < 3 {
		return errors.New("this is started by atoll itself")
	}
	if len(args) == 3 {
		return exec.Command(OwnBinary, append([]string{upgrade.GuardCommand}, append(args, "alone")...)...).Start()
	}
	pid, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	return upgrade.Slot{Dir: args[0], Exe: args[1]}.Guard(pid, guardTimeout)
}

// Component returns the component that ends the process once the binary is replaced. With onTrial, it also rolls back
// unless the node becomes healthy in time.
func (u *Upgrader) Component(onTrial bool) run.Component {
	return run.Func("upgrade", func(ctx context.Context, ready func()) error {
		ready()
		tick := time.NewTicker(trialInterval)
		defer tick.Stop()
		began, healthy := time.Now(), 0
		rollBack := func(why string) error {
			u.setBusy(true) // until the process has ended no other server may begin
			return u.slot.Back(why)
		}
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-u.restart:
				return upgrade.ErrRestart
			case <-tick.C:
			}
			if !onTrial {
				if tick.Reset(recordRetry); u.repairRecord() {
					tick.Stop()
				}
				continue
			}
			if why := u.diskFailure(); why != "" { // the previous binary alone needs less space, and reports the remedy
				return rollBack(why)
			}
			failure := u.failure()
			if healthy++; failure != "" {
				healthy = 0
			}
			switch {
			case healthy >= healthyChecks:
				onTrial = false
				switch err := u.slot.Works(); {
				case errors.Is(err, upgrade.ErrRecord): // the binary is installed; only the record is missing
					u.mu.Lock()
					u.recordErr = err
					u.mu.Unlock()
				case err != nil:
					return rollBack(err.Error())
				}
			case time.Since(began) > trialTimeout:
				return rollBack(fmt.Sprintf("the node was not healthy within %s: %s", trialTimeout, failure))
			}
		}
	})
}

// repairRecord writes the result of the last upgrade if the disk was full when that was due; otherwise a later start
// would repeat the upgrade. It returns false if it must be called again.
func (u *Upgrader) repairRecord() bool {
	u.mu.Lock()
	recordErr := u.recordErr
	u.mu.Unlock()
	if recordErr == nil {
		return true
	}
	if !u.work.TryLock() { // another upgrade may have begun
		return false
	}
	defer u.work.Unlock()
	kept, err := u.slot.Read()
	if err != nil || kept.State != upgrade.Trying {
		return err == nil
	}
	now, err := u.status()
	if err != nil || u.slot.End(now.State, now.Why) != nil {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.recordErr = nil
	return true
}
