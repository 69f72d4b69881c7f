package sites_test

import (
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/remedy"
)

// What rollouts see of sites is what they were told and what they said.
func TestSeats(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s := open()
		ctx := t.Context()
		var all []sites.Assignment
		for i := range 700 { // more than one query reads
			name := fmt.Sprintf("s-%04d", i)
			site := &api.Site{}
			site.Name, site.Labels = name, map[string]string{"n": fmt.Sprint(i % 2)}
			if _, err := s.Create(ctx, site); err != nil {
				t.Fatal(err)
			}
			if i < 650 {
				all = append(all, sites.Assignment{Site: name, Release: "r-000002", Apps: []wire.App{{Name: "pos", Bundle: wire.DigestOf([]byte("2"))}}, Apart: map[string]string{"till": "r-000001"}, Given: sites.Times{"r-000002": 7}})
			}
		}
		if _, err := s.Assign(ctx, all); err != nil {
			t.Fatal(err)
		}
		r := wire.Report{Generation: 1, Apps: []wire.AppStatus{{Name: "pos", Wanted: wire.DigestOf([]byte("2")), Bundle: wire.DigestOf([]byte("1")), State: wire.StateRolledBack}}, Time: time.Now()}
		if _, err := s.Report(ctx, "s-0007", &r); err != nil {
			t.Fatal(err)
		}
		seen := map[string]*sites.Seat{}
		if err := s.EachSeat(ctx, nil, func(x *sites.Seat) { seen[x.Site] = x }); err != nil {
			t.Fatal(err)
		}
		seven := seen["s-0007"]
		if len(seen) != 700 || seven.Release != "r-000002" || seven.ReleaseOf("till") != "r-000001" || seven.ReleaseOf("pos") != "r-000002" || seven.Labels["n"] != "1" || seven.Accepted != 1 {
			t.Fatalf("%d sites; %+v", len(seen), seven)
		}
		if st := seven.States; len(st) != 1 || st[0].State != wire.StateRolledBack || st[0].Bundle != wire.DigestOf([]byte("1")) {
			t.Errorf("states: %+v", st)
		}
		if last := seen["s-0699"]; last.Release != "" || len(last.Apps) != 0 {
			t.Errorf("a site that was told nothing: %+v", last)
		}
		clear(seen)
		if err := s.EachSeat(ctx, map[string]bool{"s-0007": true, "nobody": true}, func(x *sites.Seat) { seen[x.Site] = x }); err != nil || len(seen) != 1 {
			t.Errorf("some: %v, %v", seen, err)
		}
		// The same apps under other releases are no news for the site, and are kept all the same. Nothing new was given to it.
		told, err := s.Assign(ctx, []sites.Assignment{{Site: "s-0007", Release: "r-000002", Apps: all[7].Apps, Given: sites.Times{"r-000002": 9}}})
		if err != nil || len(told) != 0 {
			t.Errorf("told %v, %v", told, err)
		}
		if err := s.EachSeat(ctx, map[string]bool{"s-0007": true}, func(x *sites.Seat) { seven = x }); err != nil || len(seven.Apart) != 0 || seven.Given["r-000002"] != 7 {
			t.Errorf("apart: %v, given %v, %v", seven.Apart, seven.Given, err)
		}
	})
}

// Tables of the version before are brought to this one.
func TestTablesOfTheVersionBefore(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sites.db")
	store, err := sites.Open(context.Background(), sites.Config{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("sqlite", path)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []string{"ALTER TABLE site_desired DROP COLUMN apart", "ALTER TABLE site_desired DROP COLUMN given",
		"ALTER TABLE site_desired DROP COLUMN terms", "ALTER TABLE site_apps DROP COLUMN wait", "DROP TABLE site_secrets",
		"DELETE FROM atoll_schema", "INSERT INTO atoll_schema (version) VALUES (1)"} {
		if _, err := db.Exec(step); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if store, err = sites.Open(context.Background(), sites.Config{Path: path}); err != nil {
			t.Fatal(err)
		}
		if err := store.EachSeat(t.Context(), nil, func(*sites.Seat) {}); err != nil {
			t.Error(err)
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// Who went back to an older atoll is told what the way back is.
func TestDatabaseOfANewerAtoll(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sites.db")
	if err := open(t, sites.Config{Path: path}).Close(); err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("sqlite", path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := db.ExecContext(t.Context(), `INSERT INTO atoll_schema (version) VALUES (1000)`); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := sites.Open(t.Context(), sites.Config{Path: path}); !strings.Contains(remedy.Of(err), "backup from before the upgrade") {
		t.Errorf("%v\nTry: %s", err, remedy.Of(err))
	}
}
