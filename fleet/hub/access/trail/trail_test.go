package trail

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/auditapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
)

func TestTrail(t *testing.T) {
	t.Run("SQLite", func(t *testing.T) { testTrail(t, sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")}) })
	t.Run("PostgreSQL", func(t *testing.T) { testTrail(t, sites.Config{Postgres: postgrestest.Start(t, "postgres")}) })
}

func open(t *testing.T, cfg sites.Config) *Trail {
	t.Helper()
	cfg.Log = slog.New(slog.DiscardHandler)
	store, err := sites.Open(t.Context(), cfg)
	checktest.NoError(t, err)
	t.Cleanup(func() { _ = store.Close() })
	return New(store, cfg.Log)
}

// stop runs a trail that is told to stop at once, which must still write its queue.
func stop(t *testing.T, trail *Trail) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	checktest.NoError(t, trail.Run(ctx, cancel))
}

func testTrail(t *testing.T, cfg sites.Config) {
	trail := open(t, cfg)
	trail.Record("push", "ann", "ref", "main")
	trail.Record("image.pull", "routine")
	trail.Record("reach", "routine", "verb", "GET")
	trail.Record("reach.open", "bob", "query", "command=password")
	trail.Record("rollout.steered", "cy", "promote", 1, "reason", `100% <Sure> "a_b"!`+"\x00")
	stop(t, trail)
	users := func(text string) (all []string) {
		t.Helper()
		q := auditapi.Query{Text: text, Limit: 2, Keep: func(*auditapi.Event) bool { return true }}
		for {
			page, err := trail.Search(t.Context(), q)
			checktest.NoError(t, err)
			for _, e := range page.Events {
				all = append(all, e.User)
			}
			if q.Before = page.Continue; q.Before == "" {
				return all
			}
		}
	}
	for text, want := range map[string][]string{"": {"cy", "bob", "ann"}, `% <sure> "a_b"!`: {"cy"}, "%": {"cy"}, "ma_n": nil, "password": nil} {
		if got := users(text); !slices.Equal(got, want) {
			t.Errorf("events with %q are by %v, want %v", text, got, want)
		}
	}
	if err := trail.store.TrimObjects(t.Context(), kind, idAt(time.Now().Add(-time.Hour)), 2); err != nil || !slices.Equal(users(""), []string{"cy", "bob"}) {
		t.Errorf("trimmed to two: %v, %v", users(""), err)
	}
	if err := trail.store.TrimObjects(t.Context(), kind, idAt(time.Now()), 2); err != nil || len(users("")) > 0 {
		t.Errorf("trimmed by age: %v, %v", users(""), err)
	}
}

func TestAFullQueueLeavesACount(t *testing.T) {
	trail := open(t, sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")})
	for range maxQueued + 3 {
		trail.Record("push", "ann")
	}
	checktest.NoError(t, trail.flush(t.Context()))
	page, err := trail.Search(t.Context(), auditapi.Query{Limit: 5, Keep: func(e *auditapi.Event) bool { return e.Event == "audit.gap" }})
	if err != nil || len(page.Events) != 1 || page.Events[0].Facts["events"] != "3" || page.Continue == "" {
		t.Errorf("%+v, %v", page, err)
	}
}
