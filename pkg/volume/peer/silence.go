package peer

import (
	"context"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

// WatchSilence tells a dead node from a slow one, until ctx or the session ends. Whenever a reply or a sign of life is
// overdue by patience, it calls answers, which asks the node's kernel. changed is called when Silent changes.
//
// The session's own connection is no evidence: a node can die after it has acknowledged every byte, and TCP repeats too
// rarely to tell a dead node from a lossy link within a second.
func (s *Session) WatchSilence(ctx context.Context, patience time.Duration, answers func(context.Context) bool, changed func()) {
	c := s.client
	if c == nil {
		return
	}
	busy := func() bool { return c.sending.Load() || c.expectsReply() }
	alive := c.timeout / signsPerTimeout
	for {
		if !busy() && !s.Silent() {
			loop.WaitUntil(ctx, c.sent, time.After(alive-c.quietFor()))
		}
		if !retry.Sleep(ctx, patience) || s.Err() != nil {
			return
		}
		quiet, asked := c.quietFor(), time.Now()
		overdue := quiet >= alive+patience || (quiet >= patience && busy())
		silent := overdue && !answers(ctx) && c.quietFor() >= time.Since(asked)
		if s.silent.Swap(silent) != silent {
			changed()
		}
	}
}

// quietFor returns the time since the last frame.
func (c *client) quietFor() time.Duration { return time.Since(c.began) - time.Duration(c.heard.Load()) }

// Silent reports whether not even the kernel of the copy's node answers.
func (s *Session) Silent() bool { return s.silent.Load() }
