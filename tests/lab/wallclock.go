package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/atollhq/atoll/tests/lab/clock"
)

// timekeepers matches the command lines of atoll and its containerd.
var timekeepers = regexp.MustCompile(`^[^\x00]*(atoll|/exe)\x00(server|agent|containerd\x00--config)\x00`)

// WallClock is the clock of atoll and containerd on one node, across their restarts and the node's boots. A process has
// the machine's time for its first few milliseconds. Shims and pods always have it.
type WallClock struct {
	node *Node

	mu      sync.Mutex
	offset  time.Duration
	shifted map[int]string // by PID: the offset, and the process's auxiliary vector, which each exec changes
}

// WallClock returns a clock that is right, and can be set until ctx ends. The node may be off.
func (n *Node) WallClock(ctx context.Context) *WallClock {
	c := &WallClock{node: n, shifted: map[int]string{}}
	go func() {
		for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
			_ = c.apply() // a process that is just starting or ending; the next tick tries again
		}
	}()
	return c
}

// Set puts the clock ahead of the machine's by offset. Its only error is clock.ErrMachine.
func (c *WallClock) Set(offset time.Duration) error {
	c.mu.Lock()
	c.offset = offset
	c.mu.Unlock()
	_ = c.apply() // as at a tick
	return clock.Supported()
}

func (c *WallClock) apply() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.offset == 0 && len(c.shifted) == 0 {
		return nil
	}
	pids, err := c.node.Processes()
	for _, pid := range pids {
		command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // it may have ended
		if !timekeepers.Match(command) {
			continue
		}
		vector, _ := os.ReadFile(fmt.Sprintf("/proc/%d/auxv", pid))
		if state := c.offset.String() + string(vector); c.shifted[pid] != state {
			shiftErr := clock.Shift(pid, c.offset)
			if err = errors.Join(err, shiftErr); shiftErr == nil {
				c.shifted[pid] = state
			}
		}
	}
	return err
}
