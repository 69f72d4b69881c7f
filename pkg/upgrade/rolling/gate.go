package rolling

import (
	"context"
	"errors"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

// Gate says why no node may begin its upgrade now, or returns "". labels are those of the ClusterVersion.
type Gate func(ctx context.Context, labels map[string]string) (reason string)

// Postponed is the reason of the condition Reconciling while the Gate is closed. The fleet agent reads it, and does not
// count that time against the deadline of the release.
const Postponed = "Postponed"

const gateInterval = 5 * time.Second

// errGateClosed ends a wait with a deadline, because the wait for the gate has none.
var errGateClosed = errors.New("the upgrade is postponed")

// gate is a Gate for one ClusterVersion. A nil gate is open.
type gate struct {
	reason func(context.Context) string
	report func(reason string) // "" when the gate has opened again
}

func (c *Controller) gateFor(ctx context.Context, v *ClusterVersion) *gate {
	if c.Gate == nil {
		return nil
	}
	return &gate{
		reason: func(ctx context.Context) string { return c.Gate(ctx, v.Labels) },
		report: func(reason string) {
			// A status that is not written now is written with the next reason or step.
			if reason == "" {
				_ = c.tell(ctx, v, Reconciling, "the upgrade continues")
			} else {
				_ = c.tell(ctx, v, Postponed, reason)
			}
		},
	}
}

// WaitWhile makes an upgrade that a person has asked for wait before each node, for as long as reason returns one.
func (u *Upgrade) WaitWhile(reason func(context.Context) string) {
	last := ""
	u.gate = &gate{reason: reason, report: func(now string) {
		if now != "" && now != last {
			u.Say("waiting: " + now)
		}
		last = now
	}}
}

// check returns errGateClosed while the gate is closed.
func (g *gate) check(ctx context.Context) error {
	if g != nil && g.reason(ctx) != "" {
		return errGateClosed
	}
	return nil
}

// pass calls step, and again after the gate has opened whenever step returns errGateClosed.
func (g *gate) pass(ctx context.Context, step func() error) error {
	for {
		if err := step(); !errors.Is(err, errGateClosed) {
			return err
		}
		for reason := g.reason(ctx); reason != ""; reason = g.reason(ctx) {
			g.report(reason)
			if !retry.Sleep(ctx, gateInterval) {
				return ctx.Err()
			}
		}
		g.report("")
	}
}
