package replicator

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/failover/fitness"
)

func TestGuardTellsAStarvedCPUFromASlowDisk(t *testing.T) {
	for cause, computation := range map[string]time.Duration{
		"disk is slow":   20 * time.Millisecond,
		"CPU is starved": 2 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			g := guard{
				disk:    fitness.Disk(""),
				cpu:     fitness.CPU(func(ctx context.Context) { retry.Sleep(ctx, computation) }),
				volumes: func() fitness.Trouble { return fitness.Trouble{} },
			}
			g.disk.Work = func(ctx context.Context) fitness.Trouble {
				retry.Sleep(ctx, 2*time.Second)
				return fitness.Trouble{}
			}
			var s fitness.Statement
			for range 4 {
				s = g.answer(t.Context(), fitness.Order{})
				time.Sleep(time.Second)
			}
			if !strings.Contains(s.Trouble.Cause, cause) {
				t.Errorf("a computation takes %s, and the guard says %q", computation, s.Trouble.Cause)
			}
		})
	}
}
