package lean

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/run"
)

const (
	// raisedNice weighs a thread nine times as much as one at the default.
	raisedNice = -10
	// raiseEvery is how long a new thread may run at the default.
	raiseEvery = time.Second
)

// NewPriority returns the component that keeps this process ahead of the container runtime when CPU time is short.
//
// containerd, its shims, runc and the CNI plugins share atoll's cgroup, where every thread gets an equal part. When
// dozens of pods start at once they leave so little that Raft misses its heartbeats, and the node pauses its pods as if
// it were cut off. Pods have cgroups of their own, whose share a nice value inside a service's cgroup does not change.
func NewPriority(log *slog.Logger) run.Component {
	return run.Func("priority", func(ctx context.Context, ready func()) error {
		ready()
		if err := keepPriority(ctx); err != nil {
			log.Warn("many starting pods can delay this node's heartbeats; give atoll CAP_SYS_NICE", "err", err)
			<-ctx.Done()
		}
		return nil
	})
}

// keepPriority raises the priority of this process until ctx ends, but not that of its children, such as containers and
// shells. The flag that spares children also spares new threads, so those are raised periodically.
// A nice value or a scheduling policy that an administrator has set is left alone.
func keepPriority(ctx context.Context) error {
	for range loop.NowAndEvery(ctx, raiseEvery) {
		// A process can run out of file descriptors for a moment; the next round repeats the listing.
		ids, _ := threads()
		for _, id := range ids {
			if err := raiseThread(id); err != nil && !errors.Is(err, unix.ESRCH) {
				return fmt.Errorf("raise the priority of thread %d: %w", id, err)
			}
		}
	}
	return nil
}

func raiseThread(id int) error {
	attr, err := unix.SchedGetAttr(id, 0)
	if err != nil || !hasDefaultPriority(attr) {
		return err
	}
	raised := unix.SchedAttr{Policy: unix.SCHED_NORMAL, Flags: unix.SCHED_FLAG_RESET_ON_FORK, Nice: raisedNice}
	return unix.SchedSetAttr(id, &raised, 0)
}

func hasDefaultPriority(attr *unix.SchedAttr) bool {
	return attr.Policy == unix.SCHED_NORMAL && attr.Nice == 0
}

// RaisePriority gives the priority of NewPriority to a process without children, which may give up root afterwards.
func RaisePriority() error {
	attr, err := unix.SchedGetAttr(0, 0)
	if err != nil || !hasDefaultPriority(attr) {
		return err
	}
	value := raisedNice // a variable, because a negative constant does not convert to uintptr
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_SETPRIORITY, unix.PRIO_PROCESS, 0, uintptr(value)); errno != 0 {
		return fmt.Errorf("raise the priority: %w", errno)
	}
	return nil
}
