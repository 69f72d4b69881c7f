package retry_test

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		if !retry.Sleep(ctx, time.Second) || time.Since(start) != time.Second {
			t.Errorf("a sleep of 1s failed, or took %v", time.Since(start))
		}
		if retry.Sleep(ctx, time.Hour) || retry.Sleep(ctx, 0) || time.Since(start) != time.Minute {
			t.Errorf("a sleep outlived its context; %v passed", time.Since(start))
		}
	})
}

func TestJitterOnlyShortens(t *testing.T) {
	b := retry.Backoff{First: time.Second, Max: 5 * time.Second}
	seen := map[time.Duration]bool{}
	for range 100 {
		for _, bound := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, b.Max, b.Max} {
			d := b.Next()
			if d > bound || d < bound*3/4 {
				t.Fatalf("delay %v is not within a quarter below %v", d, bound)
			}
			seen[d] = true
		}
		b.Reset()
	}
	if len(seen) < 450 {
		t.Errorf("only %d of 500 delays differ", len(seen))
	}
}

func TestExact(t *testing.T) {
	for retries, want := range map[int]time.Duration{-1: 3, 0: 3, 2: 12, 3: 23, 62: 23, math.MaxInt: 23} {
		if got := retry.Exact(3, 23, retries); got != want {
			t.Errorf("after %d retries: got %v, want %v", retries, got, want)
		}
	}
}
