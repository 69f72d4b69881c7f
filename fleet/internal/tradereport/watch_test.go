package tradereport_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/tradereport"
	"github.com/atollhq/atoll/internal/retry"
)

func TestOnlyNewsIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w tradereport.Watch
		var now atomic.Pointer[wire.Trade]
		var reports atomic.Int32
		now.Store(&wire.Trade{State: wire.CanTrade})
		pause := func(ctx context.Context) bool { return retry.Sleep(ctx, time.Second) }
		go w.Run(t.Context(), func(context.Context) wire.Trade { return *now.Load() }, pause, func() {
			w.Confirm(w.Unsent())
			reports.Add(1)
		})
		want := func(what string, after time.Duration, n int32) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got := reports.Swap(0); got != n {
				t.Errorf("%s: %d reports, want %d", what, got, n)
			}
		}
		want("a day without a change", 24*time.Hour, 1)
		now.Store(&wire.Trade{State: wire.AtRisk, Cause: "VolumeDegraded", Text: "10 %"})
		want("another state", time.Second, 1)
		now.Store(&wire.Trade{State: wire.AtRisk, Cause: "VolumeDegraded", Text: "20 %"})
		want("another text", 10*time.Second, 0)
		want("that text, later", time.Minute, 1)
		w.Resend()
		want("a new connection", time.Second, 1)
	})
}
