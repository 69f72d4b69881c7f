package health_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/pkg/status/health"
)

func TestClockWatchEndsTheProcessOnlyWhenItMust(t *testing.T) {
	const day = 24 * time.Hour
	set := func(by time.Duration) func(int) time.Duration {
		return func(minute int) time.Duration { return by * time.Duration(min(minute/3, 1)) }
	}
	for _, row := range []struct {
		name string
		off  func(minute int) time.Duration
		ends bool
	}{
		{"none", set(0), false},
		{"a correction by minutes", set(20 * time.Minute), false},
		{"back by minutes", set(-20 * time.Minute), true},
		{"back by two minutes", set(-2 * time.Minute), false},
		{"ahead for a moment", func(minute int) time.Duration { return map[int]time.Duration{3: 2 * time.Hour}[minute] }, false},
		{"ahead for a while", func(minute int) time.Duration { return map[int]time.Duration{3: time.Hour, 4: time.Hour}[minute] }, true},
		{"a week", set(7 * day), false},
		{"from 1970 to now", set(56 * 365 * day), true},
		{"back by a year", set(-365 * day), true},
		{"back by hours", set(-2 * time.Hour), true},
		{"back by hours for a moment", func(minute int) time.Duration { return map[int]time.Duration{3: -2 * time.Hour}[minute] }, false},
		{"a year goes by", func(minute int) time.Duration { return time.Duration(minute) * 7 * day }, false},
		{"three years go by", func(minute int) time.Duration { return time.Duration(minute) * 20 * day }, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				now := func() time.Time { return time.Now().Add(row.off(int(time.Since(began) / time.Minute))) }
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				if err := health.ClockWatch(now, time.Minute).Run(ctx, func() {}); (err != nil) != row.ends {
					t.Errorf("Run = %v", err)
				}
			})
		})
	}
}
