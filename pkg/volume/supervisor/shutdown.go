package supervisor

import (
	"context"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/pkg/volume/control"
)

// These add up to less than the five seconds that a component has to stop.
const (
	shutdownQueryTimeout   = time.Second
	shutdownUnmountTimeout = 3 * time.Second
	shutdownStopTimeout    = 500 * time.Millisecond
)

// stopIfShuttingDown unmounts the volumes and ends the replicator if the machine is going down. systemd would unmount
// them after it has stopped the network, and would wait minutes for writes that cannot reach a second copy. A volume
// that is not unmounted in time recovers from its journal, as after a power cut.
func (s *Supervisor) stopIfShuttingDown(ctx context.Context) {
	// Run's context has ended, and each step has a deadline of its own.
	ctx = context.WithoutCancel(ctx)
	if !s.State().Running || !ShuttingDown(ctx) {
		return
	}
	mounts, err := s.Mounts()
	if err != nil {
		s.log.Warn("volumes are not unmounted before the shutdown", "err", err)
	}
	unmounting, cancel := context.WithTimeout(ctx, shutdownUnmountTimeout)
	defer cancel()
	var unmounts sync.WaitGroup
	for _, m := range mounts {
		unmounts.Go(func() {
			if err := s.cfg.Tools.Unmount(unmounting, m.Dir); err != nil {
				s.log.Warn("volume is not unmounted before the shutdown", "volume", m.Volume, "err", err)
			}
		})
	}
	unmounts.Wait()
	stopping, cancel := context.WithTimeout(ctx, shutdownStopTimeout)
	defer cancel()
	// The replicator may exit before it has replied.
	_ = s.call(stopping, control.Request{Operation: control.OpStop, Force: true})
}

// ShuttingDown reports whether the machine is going down. Only systemd announces that.
func ShuttingDown(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, shutdownQueryTimeout)
	defer cancel()
	// systemctl exits with an error in every state but "running".
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output()
	return strings.TrimSpace(string(state)) == "stopping"
}
