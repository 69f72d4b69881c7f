package peer

import (
	"context"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

// WatchSilence tells a dead node from a slow one, until ctx or the session ends. Whenever a request has waited for
// patience without a frame from the node, it calls answers, which asks the node's kernel. changed is called when
// Silent changes. An idle session costs nothing.
//
// The session's own connection is no evidence: a node can die after it has acknowledged every byte, and TCP repeats too
// rarely to tell a dead node from a lossy link within a second.
func (s *Session) WatchSilence(ctx context.Context, patience time.Duration, answers func(context.Context) bool, changed func()) {
	c := s.client
	for c != nil && loop.Wait(ctx, c.sent) {
		for busy := true; busy; {
			frames := c.frames.Load()
			if !retry.Sleep(ctx, patience) || s.Err() != nil {
				return
			}
			busy = c.sending.Load() || c.expectsReply()
			quiet := func() bool { return busy && c.frames.Load() == frames }
			silent := quiet() && !answers(ctx) && quiet()
			if s.silent.Swap(silent) != silent {
				changed()
			}
		}
	}
}

// Silent reports whether a request waits for a node of which not even the kernel answers.
func (s *Session) Silent() bool { return s.silent.Load() }
