package loop_test

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

func TestSignalsAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := make(chan struct{}, 1)
		loop.Wake(c)
		loop.Wake(c)
		if first, second := loop.Wait(ctx, c), loop.Wait(ctx, c); !first || second {
			t.Errorf("woken: %v, then %v; want once", first, second)
		}
	})
}

func TestPeriodIncludesTheBody(t *testing.T) {
	for want, ticks := range map[string]func(context.Context, time.Duration) iter.Seq[struct{}]{
		"[3s 6s]": loop.Every, "[0s 3s 6s]": loop.NowAndEvery,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
			defer cancel()
			var got []time.Duration
			began := time.Now()
			for range ticks(ctx, 3*time.Second) {
				got = append(got, time.Since(began))
				time.Sleep(time.Second)
			}
			if fmt.Sprint(got) != want {
				t.Errorf("ran at %v, want %s", got, want)
			}
		})
	}
}
