package journal_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/agent/journal"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/fleet/internal/tradereport"
	"github.com/atollhq/atoll/internal/checktest"
)

// site has a datastore in memory, because the tests run in fake time.
type site struct {
	*testing.T
	mu      sync.Mutex
	values  map[string][]byte
	writes  int
	epoch   uint64
	began   time.Time
	verdict atomic.Pointer[wire.Trade]
}

func (s *site) Get(_ context.Context, key string) ([]byte, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.values[key], 0, nil
}

func (s *site) Put(_ context.Context, key string, value []byte, _ int64) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values[key] = value
	s.writes++
	return true, nil
}

func (s *site) Delete(_ context.Context, key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.values, key)
	return nil
}

func (s *site) List(_ context.Context, prefix string) ([]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(s.values)), func(key string) bool { return !strings.HasPrefix(key, prefix) }), nil
}

func inFakeTime(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{T: t, values: map[string][]byte{}, began: time.Now()}
		s.verdict.Store(&wire.Trade{State: wire.CanTrade})
		test(s)
	})
}

// lead runs a term for some time, in which the followers hand in their gaps.
func (s *site) lead(d time.Duration, dir string, followers ...string) *journal.Journal {
	s.epoch++
	for i, follower := range followers {
		checktest.NoError(s, journal.HandIn(s.Context(), s, follower, fmt.Sprint("follower", i), s.epoch))
	}
	j := journal.New(journal.Config{
		KV: s, Dir: dir, Node: "leader", Epoch: s.epoch, Every: time.Second, Gather: 40 * time.Second,
		Observe: func(to *timeline.Snapshot, now time.Time) []wire.Event { return to.SeeVerdict(*s.verdict.Load(), now) },
		Servers: func() int { return 3 }, Changed: func() {}, Log: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithTimeout(s.Context(), d)
	defer cancel()
	j.Run(ctx)
	return j
}

// server returns the directory of a server that last ran at a time, and has now run without a leader for a duration.
func (s *site) server(lastRan time.Time, boot string, alone time.Duration, verdict wire.Trade) string {
	dir := s.TempDir()
	file := filepath.Join(dir, "leaderless.json")
	if !lastRan.IsZero() {
		checktest.NoError(s, os.WriteFile(file, []byte(`{"format":1,"until":"1999-01-01T00:00:00Z","boot":"first"}`), 0o600))
		checktest.NoError(s, os.Chtimes(file, s.began, s.began))
	}
	w := tradereport.Witness{
		Dir: dir, LastRan: lastRan, Boot: boot, Leaderless: func() bool { return true }, Log: slog.New(slog.DiscardHandler),
		Trade: func(context.Context) wire.Trade { return verdict },
	}
	ctx, cancel := context.WithTimeout(s.Context(), alone)
	defer cancel()
	w.Run(ctx)
	return dir
}

// want confirms all events, and compares their minutes and causes, and the minute since which they are complete.
func (s *site) want(j *journal.Journal, want string) {
	s.Helper()
	var events []wire.Event
	var since time.Time
	for u := j.Unsent(s.Context()); u.News(); u = j.Unsent(s.Context()) {
		events, since = append(events, u.Events...), u.CompleteSince
		j.Confirm(s.Context(), u)
	}
	slices.SortStableFunc(events, func(a, b wire.Event) int { return a.Time.Compare(b.Time) })
	got := ""
	for _, e := range slices.Compact(events) {
		got += fmt.Sprintf("%d %s%s, ", int(e.Time.Sub(s.began).Minutes()), e.State, e.Subject)
	}
	if got += fmt.Sprint("since ", int(since.Sub(s.began).Minutes())); got != want {
		s.Errorf("got  %s\nwant %s", got, want)
	}
}

var starting = wire.Trade{State: wire.TradeUnknown, Cause: "NotAssessed"}

func TestEventsOutlastLeadersAndAnIdleSiteWritesNothing(t *testing.T) {
	inFakeTime(t, func(s *site) {
		s.lead(time.Minute, t.TempDir())
		s.verdict.Store(&wire.Trade{State: wire.CannotTrade, Cause: "CheckFailed"})
		s.lead(time.Minute, t.TempDir())
		writes := s.writes
		j := s.lead(24*time.Hour, t.TempDir())
		if s.writes != writes {
			t.Errorf("%d writes in an idle day", s.writes-writes)
		}
		s.want(j, "0 CanTrade, 1 CannotTradeCheckFailed, since 0")
		if keys := checktest.Must(s.List(t.Context(), "history/events/")); len(keys) > 0 {
			t.Errorf("confirmed events remain: %q", keys)
		}
	})
}

func TestTimeWithoutALeader(t *testing.T) {
	const off = 10 * time.Minute
	rebooted := func(s *site, ran time.Time) string { return s.server(ran, "second", time.Second, starting) }
	for name, c := range map[string]struct {
		servers func(s *site, ran time.Time) []string // the first one leads
		want    string
	}{
		"a power cut": {func(s *site, ran time.Time) []string {
			time.Sleep(off)
			return []string{rebooted(s, ran), rebooted(s, ran), rebooted(s, s.began)}
		}, "0 CanTrade, 5 CannotTradePoweredOff, 15 UnknownNotAssessed, 15 CanTrade, since 0"},
		"atoll was stopped": {func(s *site, ran time.Time) []string {
			time.Sleep(off)
			return []string{s.server(ran, "first", time.Second, starting), rebooted(s, ran)}
		}, "0 CanTrade, 5 UnknownNotRunning, 15 UnknownNotAssessed, 15 CanTrade, since 0"},
		"a survivor trades": {func(s *site, ran time.Time) []string {
			survivor := s.server(ran.Add(-time.Millisecond), "first", off, wire.Trade{State: wire.AtRisk, Cause: "NoQuorum"})
			return []string{rebooted(s, ran), survivor}
		}, "0 CanTrade, 5 UnknownNotAssessed, 5 AtRiskNoQuorum, 15 CanTrade, since 0"},
		"only the new leader was off": {func(s *site, ran time.Time) []string {
			time.Sleep(off)
			return []string{rebooted(s, ran), t.TempDir()}
		}, "0 CanTrade, 15 CanTrade, since 0"},
		"a restore on blank disks": {func(s *site, _ time.Time) []string {
			time.Sleep(off)
			return []string{rebooted(s, time.Time{}), rebooted(s, time.Time{})}
		}, "0 CanTrade, 15 CanTrade, since 15"},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(s *site) {
				s.lead(5*time.Minute, t.TempDir())
				servers := c.servers(s, time.Now())
				s.want(s.lead(time.Minute, servers[0], servers[1:]...), c.want)
			})
		})
	}
}
