package clocksync

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/host/timesync"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// A node whose clock cannot be right waits for the right time, and not for ever.
func TestAwaitClock(t *testing.T) {
	for _, row := range []struct {
		name  string
		off   time.Duration // of the clock
		setIn time.Duration // until somebody sets it; 0: nobody does
		waits time.Duration
	}{
		{"a clock that may be right", 0, 0, 0},
		{"1970, set by another node", -30 * 365 * 24 * time.Hour, 3 * time.Second, 3 * time.Second},
		{"2099, set by another node", 73 * 365 * 24 * time.Hour, 5 * time.Second, 5 * time.Second},
		{"1970, and nobody knows better", -30 * 365 * 24 * time.Hour, 0, Patience},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var off atomic.Int64
				off.Store(int64(row.off))
				k := New(timesync.Config{}, &pki.Clock{
					Built: time.Now(), Now: func() time.Time { return time.Now().Add(time.Duration(off.Load())) }, Synchronised: func() bool { return false },
				}, slog.New(slog.DiscardHandler))
				if row.setIn > 0 {
					time.AfterFunc(row.setIn, func() { off.Store(0) })
				}
				began := time.Now()
				k.AwaitPlausible(context.Background())
				if took := time.Since(began); took < row.waits || took > row.waits+time.Second {
					t.Errorf("it waited %s, want %s", took, row.waits)
				}
			})
		})
	}
}

// ntpSays is an NTP server whose time is off by so much from this machine's.
type ntpSays time.Duration

func (ntpSays) Name() string { return "ntp" }

func (off ntpSays) Ask(context.Context) (timesync.Sample, error) {
	return timesync.Sample{Source: "ntp", NTP: true, Offset: time.Duration(off), Bound: time.Millisecond}, nil
}

// A person has set a clock right that was a year ahead: the memory of that time gives way to an NTP server that agrees with the clock.
func TestClockIsConfirmed(t *testing.T) {
	for _, row := range []struct {
		name  string
		off   time.Duration
		wrong bool
	}{{"NTP agrees with the clock", 0, false}, {"NTP agrees with the memory", 365 * 24 * time.Hour, true}} {
		t.Run(row.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "time")
			checktest.NoError(t, os.WriteFile(file, []byte(time.Now().AddDate(1, 0, 0).UTC().Format(time.RFC3339)), 0o600))
			never := func() bool { return false }
			clock := &pki.Clock{Built: time.Now().Add(-time.Hour), File: file, Synchronised: never}
			w := New(timesync.Config{
				Sources: func() []timesync.Source { return []timesync.Source{ntpSays(row.off)} }, Synchronised: never, Set: func(time.Time) error { return errors.New("not in a test") },
			}, clock, slog.New(slog.DiscardHandler))
			if _, wrong := clock.Problem(); !wrong {
				t.Error("the clock is believed before anybody was asked")
			}
			ctx, cancel := context.WithCancel(t.Context())
			if err := w.Run(ctx, cancel); err != nil { // one round
				t.Fatal(err)
			}
			if p, wrong := clock.Problem(); wrong != row.wrong {
				t.Errorf("the clock is wrong: %v, want %v (%s)", wrong, row.wrong, p.Text)
			}
		})
	}
}

// The time that a clock had which was ahead is forgotten when it is set right: the next start shall not wait for a clock that is well.
func TestClockStepped(t *testing.T) {
	off := 365 * 24 * time.Hour
	clock := &pki.Clock{
		Built: time.Now().Add(-time.Hour), File: filepath.Join(t.TempDir(), "time"), Now: func() time.Time { return time.Now().Add(off) }, Synchronised: func() bool { return false },
	}
	checktest.NoError(t, clock.Save(clock.Read()))
	k := New(timesync.Config{
		Sources: func() []timesync.Source { return []timesync.Source{ntpSays(-off)} }, Now: clock.Now, Synchronised: clock.Synchronised,
		Set: func(time.Time) error { off = 0; return nil },
	}, clock, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	if err := k.Run(ctx, cancel); err != nil || off != 0 { // one round
		t.Fatalf("the clock is off by %s: %v", off, err)
	}
	if p, wrong := clock.Problem(); wrong {
		t.Errorf("the clock is right, and the status says: %s", p.Text)
	}
}

// siteSays is a server of a site whose clock nothing keeps, off by so much from this machine's.
type siteSays struct{ ahead *atomic.Int64 }

func (siteSays) Name() string { return "node n1" }

func (s siteSays) Ask(context.Context) (timesync.Sample, error) {
	return timesync.Sample{Offset: time.Duration(s.ahead.Load()), Member: true}, nil
}

// A box that joins a site has its time before it takes part, and does not wait for ever.
func TestAwaitSiteTime(t *testing.T) {
	for _, row := range []struct {
		name    string
		ahead   time.Duration // of the site
		sources int
		waits   time.Duration
	}{{"the same time", 0, 1, 0}, {"two hours ahead", -2 * time.Hour, 1, 0}, {"nobody answers", 0, 0, Patience}} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var ahead atomic.Int64
				ahead.Store(int64(row.ahead))
				k := New(timesync.Config{
					Sources: func() []timesync.Source { return []timesync.Source{siteSays{&ahead}}[:row.sources] }, Blank: func() bool { return true },
					Synchronised: func() bool { return false }, Set: func(time.Time) error { ahead.Store(0); return nil },
				}, &pki.Clock{}, slog.New(slog.DiscardHandler))
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan error)
				go func() { done <- k.Run(ctx, func() {}) }()
				began := time.Now()
				k.AwaitSite(ctx)
				if took := time.Since(began); took < row.waits || took > row.waits+time.Second || ahead.Load() != 0 {
					t.Errorf("it waited %s, want %s, and is off by %s", took, row.waits, time.Duration(ahead.Load()))
				}
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
