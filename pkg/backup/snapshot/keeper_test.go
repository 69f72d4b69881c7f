package snapshot_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

func TestSurplus(t *testing.T) {
	var infos []snapshot.Info
	for _, name := range []string{"a 3", "a 1", "b 1", "a 2", "b 2"} {
		var series string
		var hour int
		if _, err := fmt.Sscan(name, &series, &hour); err != nil {
			t.Fatal(err)
		}
		infos = append(infos, snapshot.Info{Name: name, Series: series, Created: at.Add(time.Duration(hour) * time.Hour)})
	}
	for keep, want := range map[int]string{0: "", 1: "a 1, b 1, a 2", 2: "a 1", 3: ""} {
		var got []string
		for _, i := range snapshot.Surplus(infos, keep, at.Add(3*time.Hour)) {
			got = append(got, i.Name)
		}
		if g := strings.Join(got, ", "); g != want {
			t.Errorf("keep %d: %q, want %q", keep, g, want)
		}
	}
}

func TestSchedule(t *testing.T) {
	long := at.Add(-30 * 24 * time.Hour)
	for _, row := range []struct {
		name          string
		schedule      string
		last, started time.Time
		now           time.Time
		due, missed   bool
	}{
		{"never", "", time.Time{}, long, at, false, false},
		{"the first, once settled", "0 3 * * *", time.Time{}, at, at.Add(10 * time.Minute), true, false},
		{"not before", "0 3 * * *", time.Time{}, at, at.Add(9 * time.Minute), false, false},
		{"an hour before", "0 3 * * *", at, long, at.Add(23 * time.Hour), false, false},
		{"its hour", "0 3 * * *", at, long, at.Add(24 * time.Hour), true, false},
		{"two missed", "0 3 * * *", at, long, at.Add(48*time.Hour + time.Minute), true, true},
		{"switched off for a month, on for an hour", "0 3 * * *", at.Add(-30 * 24 * time.Hour), at.Add(-time.Hour), at.Add(-time.Minute), true, false},
		{"every six hours", "@every 6h", at, long, at.Add(6 * time.Hour), true, false},
		{"the clock went back by some minutes", "0 3 * * *", at.Add(10 * time.Minute), long, at, false, false},
		{"the clock was at 1970 when the process started", "0 3 * * *", time.Time{}, time.Unix(0, 0), at, true, true},
	} {
		s, err := snapshot.ParseSchedule(row.schedule)
		if err != nil {
			t.Fatal(err)
		}
		if due, missed := s.Due(row.last, row.started, row.now), s.Missed(row.last, row.started, row.now); due != row.due || missed != row.missed {
			t.Errorf("%s: due %v, missed %v", row.name, due, missed)
		}
	}
	for _, bad := range []string{"daily", "61 * * * *", "* * *", "@every x"} {
		if _, err := snapshot.ParseSchedule(bad); err == nil {
			t.Errorf("%q was taken", bad)
		}
	}
}

// flaky is a place that can be out of reach.
type flaky struct {
	snapshot.Folder
	mu   sync.Mutex
	away bool
}

func (f *flaky) Put(ctx context.Context, name string, from io.Reader) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.away {
		return errors.New("out of reach")
	}
	return f.Folder.Put(ctx, name, from)
}

func (f *flaky) set(away bool) { f.mu.Lock(); defer f.mu.Unlock(); f.away = away }

func names(t *testing.T, s snapshot.Store) string {
	t.Helper()
	infos, err := s.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, i := range infos {
		out = append(out, i.Series+i.Created.Format("-0215"))
	}
	return strings.Join(out, " ")
}

// TestKeeper runs two days of a server: it makes and spreads snapshots while it leads, and only then.
func TestKeeper(t *testing.T) {
	dir, other := site(t), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		schedule, err := snapshot.ParseSchedule("0 */12 * * *")
		if err != nil {
			t.Fatal(err)
		}
		m := maker(dir, []byte("rows"))
		m.Now = nil
		peer := &flaky{Folder: snapshot.Folder{Dir: filepath.Join(other, "peer")}}
		archive := snapshot.Folder{Dir: filepath.Join(other, "archive")}
		var mu sync.Mutex
		leads := false
		k := snapshot.NewKeeper(snapshot.KeeperConfig{
			Maker: m, Schedule: schedule, Keep: 2, Leading: func() bool { mu.Lock(); defer mu.Unlock(); return leads },
			Places: func() []snapshot.Place {
				return []snapshot.Place{{Name: "box-2", Store: peer}, {Name: "usb", Store: archive, SignerOf: archive.SignerOf, Keep: -1}}
			},
		}, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- k.Run(ctx, func() {}) }()

		time.Sleep(time.Hour)
		if got := names(t, m.Folder); got != "" {
			t.Errorf("without leading: %s", got)
		}
		mu.Lock()
		leads = true
		mu.Unlock()
		peer.set(true)
		time.Sleep(2 * time.Minute)
		if got, problems := names(t, m.Folder), k.Problems(); got != "scheduled-0101" || len(problems) != 1 || !strings.Contains(problems[0].Error(), "box-2") {
			t.Errorf("%s, problems %v", got, problems)
		}
		peer.set(false)
		time.Sleep(2 * time.Minute)
		if got := names(t, peer); got != "scheduled-0101" || len(k.Problems()) != 0 {
			t.Errorf("peer: %s, problems %v", got, k.Problems())
		}
		byHand, err := m.Save(t.Context(), "by-hand")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		for _, s := range []snapshot.Store{peer, archive, m.Folder} {
			if got := names(t, s); !strings.Contains(got, "by-hand") {
				t.Errorf("6 s after somebody saved one by hand: %s", got)
			}
			if err := s.Delete(t.Context(), byHand.Name); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(36 * time.Hour)
		if got := names(t, m.Folder); got != "scheduled-0200 scheduled-0212" {
			t.Errorf("here: %s", got)
		}
		if got := names(t, peer); got != "scheduled-0200 scheduled-0212" {
			t.Errorf("peer: %s", got)
		}
		if got := names(t, archive); got != "scheduled-0101 scheduled-0112 scheduled-0200 scheduled-0212" {
			t.Errorf("archive: %s", got)
		}
		mu.Lock()
		leads = false
		mu.Unlock()
		time.Sleep(48 * time.Hour)
		if got := names(t, m.Folder); got != "scheduled-0200 scheduled-0212" || len(k.Problems()) != 1 {
			t.Errorf("nobody leads: %s, problems %v", got, k.Problems())
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// TestKeeperWithAWrongClock has a server whose clock is wrong for two hours: the history stays, and nothing is saved over and over.
func TestKeeperWithAWrongClock(t *testing.T) {
	for _, row := range []struct {
		name  string
		off   time.Duration
		wrong string // what there is while the clock is wrong
	}{
		{"ahead", 240 * time.Hour, "scheduled-0212 scheduled-0300 scheduled-1301"},
		{"behind", -240 * time.Hour, "scheduled-2401 scheduled-0212 scheduled-0300"},
	} {
		t.Run(row.name, func(t *testing.T) {
			dir := site(t)
			synctest.Test(t, func(t *testing.T) {
				schedule, err := snapshot.ParseSchedule("0 */12 * * *")
				if err != nil {
					t.Fatal(err)
				}
				var off, saves atomic.Int64
				m := maker(dir, []byte("rows"))
				m.Now = func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
				m.Progress = func(step string) {
					if step == "compressing and encrypting" {
						saves.Add(1)
					}
				}
				k := snapshot.NewKeeper(snapshot.KeeperConfig{
					Maker: m, Schedule: schedule, Keep: 3, Leading: func() bool { return true }, Now: m.Now,
				}, slog.New(slog.DiscardHandler))
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan error)
				go func() { done <- k.Run(ctx, func() {}) }()
				time.Sleep(49 * time.Hour)
				off.Store(int64(row.off))
				time.Sleep(2 * time.Hour)
				if got := names(t, m.Folder); got != row.wrong {
					t.Errorf("while the clock is wrong: %s", got)
				}
				off.Store(0)
				time.Sleep(10 * time.Hour)
				if got := names(t, m.Folder); got != "scheduled-0212 scheduled-0300 scheduled-0312" {
					t.Errorf("afterwards: %s", got)
				}
				if got := saves.Load(); got != 7 { // by schedule, and one for the jump
					t.Errorf("%d snapshots were made, want 7", got)
				}
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// TestDeletedOnAllServers has one deleted on a server that does not lead: it goes everywhere, and nobody gives it back.
func TestDeletedOnAllServers(t *testing.T) {
	dir, other := site(t), snapshot.Folder{Dir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		m := maker(dir, []byte("rows"))
		m.Now = nil
		var deleted atomic.Pointer[[]string]
		record := func(context.Context) (r snapshot.Record, err error) {
			if names := deleted.Load(); names != nil {
				r.Deleted = *names
			}
			return r, nil
		}
		follower := m
		follower.Folder = other
		for _, cfg := range []snapshot.KeeperConfig{
			{Maker: m, Leading: func() bool { return true }, Places: func() []snapshot.Place { return []snapshot.Place{{Name: "box-2", Store: other}} }},
			{Maker: follower, Leading: func() bool { return false }},
		} {
			cfg.Record = record
			k := snapshot.NewKeeper(cfg, slog.New(slog.DiscardHandler))
			go func() { _ = k.Run(t.Context(), func() {}) }()
		}
		var names []string
		for range 2 {
			h, err := m.Save(t.Context(), "manual")
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, h.Name)
			time.Sleep(6 * time.Second)
		}
		if infos, err := other.List(t.Context()); err != nil || len(infos) != 2 {
			t.Fatalf("the other server has %v, %v", infos, err)
		}
		if err := other.Delete(t.Context(), names[0]); err != nil {
			t.Fatal(err)
		}
		deleted.Store(&[]string{names[0]})
		for range 3 {
			time.Sleep(61 * time.Second)
			for place, s := range map[string]snapshot.Store{"here": m.Folder, "there": other} {
				if infos, err := s.List(t.Context()); err != nil || len(infos) != 1 || infos[0].Name != names[1] {
					t.Errorf("%s: %v, %v", place, infos, err)
				}
			}
		}
	})
}

// TestProblemsEnd has problems with copies end with their cause: the server that they were for was replaced, or this one does not lead any more.
func TestProblemsEnd(t *testing.T) {
	dir := site(t)
	synctest.Test(t, func(t *testing.T) {
		m := maker(dir, []byte("rows"))
		m.Now = nil
		if _, err := m.Save(t.Context(), "manual"); err != nil {
			t.Fatal(err)
		}
		burned := &flaky{Folder: snapshot.Folder{Dir: t.TempDir()}, away: true}
		var place atomic.Value
		var leads atomic.Bool
		place.Store("n3")
		leads.Store(true)
		k := snapshot.NewKeeper(snapshot.KeeperConfig{
			Maker: m, Leading: leads.Load, Places: func() []snapshot.Place { return []snapshot.Place{{Name: place.Load().(string), Store: burned}} },
		}, slog.New(slog.DiscardHandler))
		go func() { _ = k.Run(t.Context(), func() {}) }()
		problems := func(want string) {
			t.Helper()
			time.Sleep(61 * time.Second)
			if got := k.Problems(); len(got) != min(len(want), 1) || want != "" && !strings.Contains(got[0].Error(), want) {
				t.Errorf("problems %v, want %q", got, want)
			}
		}
		problems("not copied to n3")
		place.Store("n4")
		problems("not copied to n4")
		leads.Store(false)
		problems("")
	})
}

func TestKeyThatNobodyHas(t *testing.T) {
	dir := site(t)
	owner, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		name       string
		outside    bool
		read       bool
		recipients []age.Recipient
		problems   int
	}{
		{"all copies are in the site", false, false, nil, 0},
		{"copies outside, the key only in the site", true, false, nil, 1},
		{"somebody has read the key", true, true, nil, 0},
		{"the owner has a key of his own", true, false, []age.Recipient{owner.Recipient()}, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := maker(dir, []byte("rows"))
				m.Recipients = row.recipients
				k := snapshot.NewKeeper(snapshot.KeeperConfig{
					Maker: m, Sole: func() bool { return row.outside }, Leading: func() bool { return false },
					Record: func(context.Context) (snapshot.Record, error) { return snapshot.Record{KeyRead: row.read}, nil },
				}, slog.New(slog.DiscardHandler))
				go func() { _ = k.Run(t.Context(), func() {}) }()
				synctest.Wait()
				if got := k.Problems(); len(got) != row.problems {
					t.Errorf("it reports %v", got)
				}
			})
		})
	}
}
