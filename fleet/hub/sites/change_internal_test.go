package sites

import (
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
)

func twoReplicas(t *testing.T, sites ...string) (writer, reader *Store) {
	url := postgrestest.Start(t, "postgres")
	open := func() *Store {
		s := checktest.Must(Open(t.Context(), Config{Postgres: url}))
		t.Cleanup(func() { checktest.NoError(t, s.Close()) })
		return s
	}
	writer, reader = open(), open()
	for _, name := range sites {
		site := &api.Site{}
		site.Name, site.Labels = name, map[string]string{"region": "north"}
		checktest.Must(writer.Create(t.Context(), site))
	}
	return writer, reader
}

func TestReplicaDerivesItsRecordFromAnEdit(t *testing.T) {
	writer, reader := twoReplicas(t, "a")
	ctx := t.Context()
	assign := func(bundle string, lanes int) func() error {
		return func() error {
			app := wire.App{Name: "pos", Bundle: wire.DigestOf([]byte(bundle)), Variables: map[string]any{"lanes": lanes}}
			_, err := writer.Assign(ctx, []Assignment{{Site: "a", Release: "r-" + bundle, Apps: []wire.App{app}}})
			return err
		}
	}
	report := func(gone []string, apps ...wire.AppStatus) func() error {
		return func() error {
			_, err := writer.Report(ctx, "a", &wire.Report{Apps: apps, Gone: gone})
			return err
		}
	}
	app := func(name, text string) wire.AppStatus {
		return wire.AppStatus{Name: name, Wanted: wire.DigestOf(nil), State: wire.StateFailed, Text: text}
	}
	long, ancient := strings.Repeat("x", maxChangeBytes), app("pos", "")
	ancient.Since = time.Date(0, 1, 1, 0, 0, 0, 0, time.FixedZone("", 3600))
	for _, step := range []struct {
		name    string
		write   func() error
		derived bool
	}{
		{"an assignment", assign("1", 4), true},
		{"a new bundle", assign("2", 4), true},
		{"new variables", assign("2", 5), true},
		{"a report", report(nil, app("pos", "no image"), app("web", "")), true},
		{"an app is gone", report([]string{"web"}), true},
		{"only the status", func() error { return writer.SeenAt(ctx, map[string]time.Time{"a": time.Now()}) }, true},
		{"a long report", report(nil, app("pos", long)), false},
		{"a time that JSON cannot hold", report(nil, ancient), false},
		{"two edits between reads", func() error {
			checktest.NoError(t, report(nil, app("pos", "first"))())
			return report(nil, app("web", "second"))()
		}, false},
		{"an older replica writes after an edit", func() error {
			checktest.NoError(t, report(nil, app("pos", "first"))())
			_, err := writer.db.write.ExecContext(ctx, `UPDATE site_apps SET note = 'older';
				UPDATE sites SET version = version + 1; UPDATE counters SET value = value + 1 WHERE name = 'version'`)
			return err
		}, false},
	} {
		checktest.Must(reader.State(ctx, "a"))
		checktest.NoError(t, reader.feed.lockReading(ctx))
		err := step.write()
		reader.feed.unlockReading()
		checktest.NoError(t, err)
		checktest.NoError(t, reader.feed.catchUp(ctx))
		if derived := reader.db.records.newest("a").details != nil; derived != step.derived {
			t.Errorf("%s: derived is %t", step.name, derived)
		}
		got := checktest.Must(reader.State(ctx, "a")).record
		stored := []*record{{id: got.id, version: got.version, site: checktest.Must(reader.Get(ctx, "a"))}}
		checktest.NoError(t, reader.db.addDetails(ctx, reader.db, stored))
		if want := stored[0]; !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n got %+v, %+v\nwant %+v, %+v", step.name, got.site, got.details, want.site, want.details)
		}
	}
}

// A halted release must not be served, so a shared query may not be older than any of its callers.
func TestSharedLookupsSeeEveryCommit(t *testing.T) {
	names := strings.Fields("a b c d e f g h")
	writer, reader := twoReplicas(t, names...)
	checktest.NoError(t, reader.feed.lockReading(t.Context())) // the feed must not help
	defer reader.feed.unlockReading()
	var wg sync.WaitGroup
	for _, name := range names {
		wg.Go(func() {
			for i := range 10 {
				release := fmt.Sprint(name, i)
				if _, err := writer.Assign(t.Context(), []Assignment{{Site: name, Release: release}}); err != nil {
					t.Error(err)
					return
				}
				state, err := reader.State(t.Context(), name)
				if err != nil || state.record.details.desired.release != release {
					t.Errorf("after %s was assigned: %+v, %v", release, state.record, err)
					return
				}
			}
		})
	}
	wg.Wait()
}
