package supervisor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/control"
)

// session is the conversation with one replicator. The goroutine of Run owns it.
type session struct {
	*Supervisor
	conn     *control.Conn
	outdated bool
	workers  sync.WaitGroup
	sendMu   sync.Mutex
	swaps    map[uint64]context.CancelFunc
}

// session returns nil when ctx has ended or the replicator was stopped on purpose.
func (s *Supervisor) session(ctx context.Context, conn *control.Conn, hello control.Hello) error {
	c := &session{Supervisor: s, conn: conn, outdated: hello.Binary != s.cfg.Binary, swaps: map[uint64]context.CancelFunc{}}
	defer c.workers.Wait()
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := conn.Send(control.Request{Operation: control.OpSession}, nil); err != nil {
		return fmt.Errorf("open a session with the replicator: %w", err)
	}
	reports := make(chan control.Report)
	c.workers.Go(func() { c.receive(ctx, reports) })
	c.workers.Go(func() { c.sendDesired(ctx) })
	c.workers.Go(func() { s.trimDaily(ctx) })
	for stopping := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(responseTimeout):
			state := s.State()
			state.Running, state.Unresponsive = true, true
			state.Problem = control.NewError(unresponsive())
			s.publish(state)
		case report, open := <-reports:
			if !open && stopping {
				return nil
			} else if !open {
				return errors.New("the replicator has ended unexpectedly")
			}
			s.logFile().Rotate()
			c.startSwaps(ctx, report.Swaps)
			if stopping = stopping || c.stopIfDue(ctx, report.State); stopping {
				s.publish(State{})
				continue
			}
			s.publish(State{
				Known: true, Running: true, Outdated: c.outdated,
				Volumes: report.State.Volumes, Problem: report.State.Problem, Unprotected: report.State.Unprotected,
			})
		}
	}
}

func unresponsive() error {
	return remedy.Wrap(fmt.Errorf("the replicator has not responded for %v", responseTimeout),
		"check this node's disk and memory; as a last resort kill %s, which restarts the pods with replicated volumes", BinaryName)
}

func (c *session) receive(ctx context.Context, reports chan<- control.Report) {
	defer close(reports)
	for {
		var report control.Report
		if _, err := c.conn.Receive(&report); err != nil {
			return
		}
		select {
		case reports <- report:
		case <-ctx.Done():
			return
		}
	}
}

func (c *session) sendDesired(ctx context.Context) {
	for {
		if desired := c.latestDesired(); desired != nil {
			c.send(control.Update{Desired: desired})
		}
		if !loop.Wait(ctx, c.applied) {
			return
		}
	}
}

// send ends the session if it fails, and the next session repeats what was lost.
func (c *session) send(update control.Update) {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	if err := c.conn.Send(update, nil); err != nil {
		_ = c.conn.Close()
	}
}

// startSwaps starts the swaps that are new, and cancels those that the replicator no longer waits for.
func (c *session) startSwaps(ctx context.Context, waiting []control.Swap) {
	for id, cancel := range c.swaps {
		if !slices.ContainsFunc(waiting, func(w control.Swap) bool { return w.ID == id }) {
			cancel()
			delete(c.swaps, id)
		}
	}
	for _, swap := range waiting {
		if c.swaps[swap.ID] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		c.swaps[swap.ID] = cancel
		c.workers.Go(func() {
			stored, err := c.cfg.Swap(ctx, swap.Old, swap.Next)
			if ctx.Err() == nil {
				c.send(control.Update{Answer: &control.Answer{ID: swap.ID, Stored: stored, Error: control.NewError(err)}})
			}
		})
	}
}

// stopIfDue stops a replicator that is not needed or is outdated. The replicator refuses if a volume was attached since
// its report.
func (c *session) stopIfDue(ctx context.Context, state control.State) (stopped bool) {
	desired := c.latestDesired()
	if desired == nil || (!c.outdated && (len(state.Volumes) > 0 || c.needed(desired))) {
		return false
	}
	for _, v := range state.Volumes {
		if v.Attachment != "" {
			return false
		}
	}
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	if err := c.call(ctx, control.Request{Operation: control.OpStop}); err != nil {
		return false
	}
	c.log.Info("replicator stopped", "outdated", c.outdated)
	return true
}
