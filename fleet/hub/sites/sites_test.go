package sites_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
)

// both runs a test on each database.
func both(t *testing.T, test func(t *testing.T, open func() *sites.Store)) {
	t.Run("sqlite", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "sites.db")
		test(t, func() *sites.Store { return open(t, sites.Config{Path: path}) })
	})
	t.Run("postgres", func(t *testing.T) {
		url := postgrestest.Start(t, "postgres")
		test(t, func() *sites.Store { return open(t, sites.Config{Postgres: url}) })
	})
}

func open(t *testing.T, cfg sites.Config) *sites.Store {
	t.Helper()
	s, err := sites.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func site(name string, pairs ...string) *api.Site {
	s := &api.Site{ObjectMeta: metav1.ObjectMeta{Name: name}}
	for i := 0; i < len(pairs); i += 2 {
		metav1.SetMetaDataLabel(&s.ObjectMeta, pairs[i], pairs[i+1])
	}
	return s
}

func create(t *testing.T, s *sites.Store, all ...*api.Site) {
	t.Helper()
	for _, one := range all {
		if _, err := s.Create(t.Context(), one); err != nil {
			t.Fatal(err)
		}
	}
}

func names(page sites.Page) []string {
	var out []string
	for _, s := range page.Sites {
		out = append(out, s.Name)
	}
	return out
}

func TestSites(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s := open()
		ctx := t.Context()
		create(t, s, site("b", "region", "south"), site("a", "region", "south", "lab", "yes"), site("c", "region", "north"), site("D0"))
		if _, err := s.Create(ctx, site("a")); !errors.Is(err, sites.ErrExists) {
			t.Errorf("a second a: %v", err)
		}
		for _, row := range []struct {
			selector string
			want     []string
		}{
			{"", []string{"D0", "a", "b", "c"}},
			{"region=south", []string{"a", "b"}},
			{"region=south,lab", []string{"a"}},
			{"region!=south", []string{"D0", "c"}},
			{"region in (north,south),!lab", []string{"b", "c"}},
			{"region=west", nil},
		} {
			selector, err := labels.Parse(row.selector)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for after := ""; ; {
				page, err := s.List(ctx, selector, after, 1)
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, names(page)...)
				if after = page.Next; after == "" {
					break
				}
			}
			if !slices.Equal(got, row.want) {
				t.Errorf("%q: got %v, want %v", row.selector, got, row.want)
			}
		}

		first, err := s.Get(ctx, "a")
		if err != nil {
			t.Fatal(err)
		}
		changed := first.DeepCopy()
		changed.Labels = map[string]string{"region": "north"}
		if changed, err = s.Update(ctx, changed); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Update(ctx, first); !errors.Is(err, sites.ErrConflict) {
			t.Errorf("an update of the old version: %v", err)
		}
		if page, err := s.List(ctx, labels.SelectorFromSet(labels.Set{"region": "north"}), "", 0); err != nil || !slices.Equal(names(page), []string{"a", "c"}) {
			t.Errorf("north: %v, %v", names(page), err)
		}
		if _, err := s.Delete(ctx, "a", first.ResourceVersion); !errors.Is(err, sites.ErrConflict) {
			t.Errorf("a deletion of the old version: %v", err)
		}
		if gone, err := s.Delete(ctx, "a", changed.ResourceVersion); err != nil || gone.Name != "a" {
			t.Errorf("deletion: %v, %v", gone, err)
		}
		if _, err := s.Get(ctx, "a"); !errors.Is(err, sites.ErrNotFound) {
			t.Errorf("get after the deletion: %v", err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		again := open()
		if page, err := again.List(ctx, nil, "", 0); err != nil || !slices.Equal(names(page), []string{"D0", "b", "c"}) {
			t.Errorf("after a restart: %v, %v", names(page), err)
		}
	})
}

func next(t *testing.T, w *sites.Watcher) sites.Event {
	t.Helper()
	select {
	case e, ok := <-w.Events():
		if !ok {
			t.Fatal("the watch ended")
		}
		return e
	case <-time.After(time.Minute):
		t.Fatal("no event")
	}
	panic("unreachable")
}

func TestWatch(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s := open()
		ctx := t.Context()
		w, err := s.Watch(s.Seen())
		if err != nil {
			t.Fatal(err)
		}
		create(t, s, site("a", "k", "1"))
		if e := next(t, w); !e.Created || e.Site.Name != "a" || e.Deleted {
			t.Errorf("creation: %+v", e)
		}
		if err := s.Modify(ctx, "a", func(o *api.Site) (bool, error) { o.Labels["k"] = "2"; return true, nil }); err != nil {
			t.Fatal(err)
		}
		changed := next(t, w)
		if changed.Created || changed.Before["k"] != "1" || changed.Site.Labels["k"] != "2" {
			t.Errorf("change: %+v", changed)
		}
		if _, err := s.Delete(ctx, "a", ""); err != nil {
			t.Fatal(err)
		}
		if e := next(t, w); !e.Deleted || e.Site.Name != "a" || e.Before["k"] != "2" {
			t.Errorf("deletion: %+v", e)
		}
		w.Stop()
		// One that comes later gets what it missed.
		late, err := s.Watch(changed.Version)
		if err != nil {
			t.Fatal(err)
		}
		if e := next(t, late); !e.Deleted {
			t.Errorf("missed: %+v", e)
		}
		// Before this process there is nothing to tell.
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if _, err := open().Watch(changed.Version - 1); !errors.Is(err, sites.ErrExpired) {
			t.Errorf("a watch from before the start: %v", err)
		}
	})
}

// Two processes on one Postgres see each other's changes in the same order.
func TestTwoProcesses(t *testing.T) {
	url := postgrestest.Start(t, "postgres")
	var starting sync.WaitGroup
	for range 4 { // new replicas start together, on an empty database
		starting.Go(func() {
			s, err := sites.Open(t.Context(), sites.Config{Postgres: url, Log: slog.New(slog.DiscardHandler)})
			if err == nil {
				err = s.Close()
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	starting.Wait()
	one, two := open(t, sites.Config{Postgres: url}), open(t, sites.Config{Postgres: url})
	w1, err := one.Watch(one.Seen())
	if err != nil {
		t.Fatal(err)
	}
	w2, err := two.Watch(two.Seen())
	if err != nil {
		t.Fatal(err)
	}
	const each = 50
	var wg sync.WaitGroup
	for i, s := range []*sites.Store{one, two} {
		wg.Go(func() {
			for n := range each {
				if _, err := s.Create(t.Context(), site(fmt.Sprintf("s-%d-%d", i, n))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	var order [2][]string
	for range 2 * each {
		order[0] = append(order[0], next(t, w1).Site.Name)
		order[1] = append(order[1], next(t, w2).Site.Name)
	}
	if !slices.Equal(order[0], order[1]) {
		t.Errorf("the orders differ:\n%v\n%v", order[0], order[1])
	}
}

func app(name, content string, variables map[string]any) wire.App {
	return wire.App{Name: name, Bundle: wire.DigestOf([]byte(content)), Size: int64(len(content)), Variables: variables}
}

func TestDesiredAndReports(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s := open()
		ctx := t.Context()
		create(t, s, site("a"), site("b"))
		if _, err := s.Desired(ctx, "a"); !errors.Is(err, sites.ErrNotFound) {
			t.Errorf("before anything: %v", err)
		}
		assign := func(release string, apps ...wire.App) []sites.Told {
			t.Helper()
			told, err := s.Assign(ctx, []sites.Assignment{
				{Site: "a", Release: release, Commit: "c1", Apps: apps}, {Site: "b", Release: release, Commit: "c1", Apps: apps}, {Site: "gone", Release: release},
			})
			if err != nil {
				t.Fatal(err)
			}
			return told
		}
		pos := app("pos", "one", map[string]any{"store": "0421", "tills": int64(4), "open": true})
		told := assign("r-1", pos, app("db", "x", nil))
		if len(told) != 2 || told[0].Generation == 0 {
			t.Fatalf("first: %v", told)
		}
		first := told[0].Generation
		if told := assign("r-2", app("db", "x", nil), pos); len(told) != 0 {
			t.Errorf("the same apps again: %v", told)
		}
		d, err := s.Desired(ctx, "a")
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Check("a"); err != nil || d.Release != "r-2" || d.Generation != first || len(d.Apps) != 2 || d.Apps[1].Variables["store"] != "0421" {
			t.Errorf("desired: %+v, %v", d, err)
		}

		// The site accepts and reports.
		report := func(r *wire.Report) wire.Digest {
			t.Helper()
			hash, err := s.Report(ctx, "a", r)
			if err != nil {
				t.Fatal(err)
			}
			return hash
		}
		status := func(name, content string, state wire.State, text string) wire.AppStatus {
			digest := wire.DigestOf([]byte(content))
			return wire.AppStatus{Name: name, Bundle: digest, Wanted: digest, State: state, Text: text, Objects: 3}
		}
		report(&wire.Report{Generation: first, All: true, Apps: []wire.AppStatus{status("db", "x", wire.StateHealthy, "")}})
		if got, err := s.Get(ctx, "a"); err != nil || got.Status.Current == "r-2" {
			t.Errorf("at the release with one of its apps: %+v, %v", got.Status, err)
		}
		bad, good := status("pos", "one", wire.StateDegraded, "image cannot be pulled"), status("db", "x", wire.StateHealthy, "")
		if hash := report(&wire.Report{Generation: first, All: true, Apps: []wire.AppStatus{bad, good}}); hash != wire.StatesHash([]wire.AppStatus{good, bad}) {
			t.Error("the hub's hash of the states is not the site's")
		}
		got, err := s.Get(ctx, "a")
		if err != nil {
			t.Fatal(err)
		}
		if st := got.Status; st.Current != "r-2" || st.Apps != (api.AppCounts{Total: 2, Ready: 1, Failed: 1}) || st.Message != "pos: image cannot be pulled" {
			t.Errorf("status: %+v", st)
		}
		back := status("pos", "one", wire.StateRolledBack, "rolled back: image cannot be pulled")
		report(&wire.Report{Generation: first, Apps: []wire.AppStatus{back}})
		if got, err = s.Get(ctx, "a"); err != nil || got.Status.Apps != (api.AppCounts{Total: 2, Ready: 1, Failed: 1, RolledBack: 1}) {
			t.Errorf("after it went back: %+v, %v", got.Status, err)
		}
		well := status("pos", "one", wire.StateHealthy, "")
		if hash := report(&wire.Report{Generation: first, Apps: []wire.AppStatus{well}, Gone: []string{"db"}}); hash != wire.StatesHash([]wire.AppStatus{well}) {
			t.Error("the hash after the second report is not the site's")
		}
		// What a guard keeps is in nobody's way, and is told.
		held := status("pos", "one", wire.StateHeld, "8 of 11 objects would go")
		report(&wire.Report{Generation: first, Apps: []wire.AppStatus{held}})
		if got, err = s.Get(ctx, "a"); err != nil || got.Status.Apps != (api.AppCounts{Total: 1, Ready: 1}) || got.Status.Message != "pos: 8 of 11 objects would go" {
			t.Errorf("held by a guard: %+v, %v", got.Status, err)
		}
		progress, err := s.CountReleases(ctx)
		if err != nil || progress["r-2"] != (sites.Progress{Sites: 2, Active: 1, Away: 2}) {
			t.Errorf("progress: %v, %v", progress, err)
		}
		if told := assign("r-3", app("pos", "two", nil)); len(told) != 2 || told[0].Generation <= first {
			t.Errorf("another bundle: %v", told)
		}
		if got, err = s.Get(ctx, "a"); err != nil || got.Status.Current != "r-2" || got.Status.Desired != "r-3" {
			t.Errorf("on the way: %+v, %v", got.Status, err)
		}
		used, err := s.Vectors(ctx)
		if err != nil || len(used) != 1 || used[wire.DigestOf([]byte("two"))] != 2 {
			t.Errorf("bundles in use: %v, %v", used, err)
		}
	})
}

// A site takes nothing that was issued before what it has, so a hub whose clock was set back must not say when it is.
func TestIssuedNeverGoesBack(t *testing.T) {
	now := time.Date(2026, 11, 2, 9, 0, 0, 0, time.UTC)
	s := open(t, sites.Config{Path: filepath.Join(t.TempDir(), "sites.db"), Now: func() time.Time { return now }})
	create(t, s, site("a"))
	push := func(content string) *wire.Desired {
		t.Helper()
		if _, err := s.Assign(t.Context(), []sites.Assignment{{Site: "a", Release: "r-" + content, Apps: []wire.App{app("pos", content, nil)}}}); err != nil {
			t.Fatal(err)
		}
		d, err := s.Desired(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	first := push("1")
	now = now.Add(-24 * time.Hour)
	second := push("2")
	if second.IssuedAt.Before(first.IssuedAt) || second.Generation <= first.Generation {
		t.Errorf("with the clock set back by a day: generation %d of %s after %d of %s", second.Generation, second.IssuedAt, first.Generation, first.IssuedAt)
	}
	now = now.Add(48 * time.Hour)
	if third := push("3"); !third.IssuedAt.Equal(now) {
		t.Errorf("issued at %s, and it is %s", third.IssuedAt, now)
	}
}

// A hub that was restored has forgotten what it told sites since the backup. What it tells them next must bear a number that they do not have, also when it is
// what the backup knows: then everybody has pushed to undo what was lost.
func TestNoNumberTwiceAfterARestore(t *testing.T) {
	for _, row := range []struct {
		name, next string
		off        bool // while the next release is made
	}{{"something new", "3", false}, {"what was in the backup", "1", false}, {"what was in the backup, to a shop that is off", "1", true}} {
		t.Run(row.name, func(t *testing.T) {
			now := time.Date(2026, 11, 2, 9, 0, 0, 0, time.UTC)
			folder := t.TempDir()
			in := func(file string) *sites.Store {
				return open(t, sites.Config{Path: filepath.Join(folder, file), Now: func() time.Time { return now }})
			}
			push := func(s *sites.Store, release, content string) int64 {
				t.Helper()
				now = now.Add(time.Minute)
				if _, err := s.Assign(t.Context(), []sites.Assignment{{Site: "a", Release: release, Apps: []wire.App{app("pos", content, nil)}}}); err != nil {
					t.Fatal(err)
				}
				d, err := s.Desired(t.Context(), "a")
				if err != nil {
					t.Fatal(err)
				}
				return d.Generation
			}
			running := in("sites.db")
			create(t, running, site("a"))
			push(running, "r-1", "1")
			if err := running.Close(); err != nil {
				t.Fatal(err)
			}
			for _, suffix := range []string{"", "-wal"} {
				saved, err := os.ReadFile(filepath.Join(folder, "sites.db"+suffix))
				if err == nil {
					err = os.WriteFile(filepath.Join(folder, "restored.db"+suffix), saved, 0o600)
				}
				if err != nil && !errors.Is(err, os.ErrNotExist) {
					t.Fatal(err)
				}
			}
			lost := push(in("sites.db"), "r-2", "2")
			restored := in("restored.db")
			connect := func() {
				t.Helper()
				if err := restored.Connected(t.Context(), "a", "hub-1", wire.Hello{Node: "n1", Generation: lost}); err != nil {
					t.Fatal(err)
				}
			}
			if !row.off {
				connect()
				if before, err := restored.Generation(t.Context(), "a"); err != nil || before >= lost {
					t.Errorf("a shop that has generation %d is to go back to what the backup has, with %d: %v", lost, before, err)
				}
			}
			push(restored, "r-3", row.next)
			connect()
			got, err := restored.Get(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			if d, err := restored.Desired(t.Context(), "a"); err != nil || d.Generation <= lost || got.Status.DesiredGeneration != d.Generation {
				t.Errorf("generation %d, %d in the status, after the restore, and the site has %d: %v", d.Generation, got.Status.DesiredGeneration, lost, err)
			}
		})
	}
}

// A change that fails takes nothing of the others with it that are in the same transaction.
func TestChangesTogether(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s := open()
		var wg sync.WaitGroup
		refused := errors.New("no")
		create(t, s, site("x"))
		for i := range 200 {
			wg.Go(func() {
				if i%4 == 0 {
					if err := s.Modify(t.Context(), "x", func(o *api.Site) (bool, error) { return true, refused }); !errors.Is(err, refused) {
						t.Errorf("got %v", err)
					}
					return
				}
				if _, err := s.Create(t.Context(), site(fmt.Sprintf("s-%d", i), "i", fmt.Sprint(i))); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		page, err := s.List(t.Context(), nil, "", 0)
		if err != nil || len(page.Sites) != 151 {
			t.Errorf("%d sites, %v", len(page.Sites), err)
		}
	})
}

func TestSessions(t *testing.T) {
	s := open(t, sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")})
	ctx := t.Context()
	create(t, s, site("a"))
	hello := wire.Hello{Node: "n1", Versions: wire.Versions{Atoll: "v1", Kubernetes: "v1.36.3"}}
	phase := func() api.SiteStatus {
		t.Helper()
		got, err := s.Get(context.WithoutCancel(ctx), "a")
		if err != nil {
			t.Fatal(err)
		}
		return got.Status
	}
	for _, hub := range []string{"hub-1", "hub-2"} {
		if err := s.Connected(ctx, "a", hub, hello); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Disconnected(ctx, "a", "hub-1"); err != nil { // it has moved on
		t.Fatal(err)
	}
	if st := phase(); st.Phase != api.PhaseConnected || st.Hub != "hub-2" || st.Node != "n1" {
		t.Errorf("%+v", st)
	}
	for hub, want := range map[string]int{"hub-1": 0, "hub-2": 1} {
		if n, err := s.DisconnectAll(ctx, func(h string) bool { return h == hub }); err != nil || n != want {
			t.Errorf("%s: %d, %v", hub, n, err)
		}
	}
	if st := phase(); st.Phase != api.PhaseAway || st.Hub != "" {
		t.Errorf("%+v", st)
	}
}

// A site accepts other values of an app and is cut off before it can say more. What it said of the app before is not about them.
func TestHelloAfterWhatWasNotReported(t *testing.T) {
	s := open(t, sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")})
	ctx := t.Context()
	create(t, s, site("a"))
	tell := func(lanes int) int64 {
		t.Helper()
		told, err := s.Assign(ctx, []sites.Assignment{{Site: "a", Release: "r-1", Apps: []wire.App{app("pos", "1", map[string]any{"lanes": lanes})}}})
		if err != nil || len(told) != 1 {
			t.Fatalf("%v, %v", told, err)
		}
		return told[0].Generation
	}
	say := func(state wire.State) []wire.AppStatus {
		return []wire.AppStatus{{Name: "pos", Bundle: wire.DigestOf([]byte("1")), Wanted: wire.DigestOf([]byte("1")), State: state}}
	}
	before := tell(1)
	if _, err := s.Report(ctx, "a", &wire.Report{Generation: before, All: true, Apps: say(wire.StateHealthy)}); err != nil {
		t.Fatal(err)
	}
	now := tell(2)
	for _, row := range []struct {
		state wire.State
		want  int64
	}{{wire.StatePending, before}, {wire.StateHealthy, now}} {
		if err := s.Connected(ctx, "a", "hub-1", wire.Hello{Node: "n1", Generation: now, States: wire.StatesHash(say(row.state))}); err != nil {
			t.Fatal(err)
		}
		if got, err := s.Get(ctx, "a"); err != nil || got.Status.Generation != row.want {
			t.Errorf("its app is %s: the hub takes it to have %d of %d, %v", row.state, got.Status.Generation, now, err)
		}
	}
}

// A site that enrols again keeps what it was told, unless its boxes have nothing: then they are new, and begin with what is approved.
func TestNewKeyNewBoxes(t *testing.T) {
	s := open(t, sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")})
	ctx := t.Context()
	create(t, s, site("a"))
	assign := func() api.SiteStatus {
		t.Helper()
		if _, err := s.Assign(ctx, []sites.Assignment{{Site: "a", Release: "r-1", Apps: []wire.App{app("pos", "one", nil)}}}); err != nil {
			t.Fatal(err)
		}
		got, err := s.Get(ctx, "a")
		if err != nil {
			t.Fatal(err)
		}
		return got.Status
	}
	versions := wire.Versions{Capability: wire.Capability}
	connect := func(generation int64) {
		t.Helper()
		if err := s.Connected(ctx, "a", "hub-1", wire.Hello{Node: "n1", Generation: generation, States: wire.StatesHash(nil), Versions: versions}); err != nil {
			t.Fatal(err)
		}
	}
	enrol := func() {
		t.Helper()
		err := s.Modify(ctx, "a", func(o *api.Site) (bool, error) {
			now := metav1.Now()
			o.Status.EnrolledAt, o.Status.Phase, o.Status.Since = &now, api.PhaseAway, &now
			return true, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	told := assign().DesiredGeneration
	for _, generation := range []int64{0, told, 0} { // a server that has just begun to lead may not know yet what the site has
		connect(generation)
	}
	versions.Capability = wire.OldestCapability - 1 // nor after the site has gone back a version
	connect(0)
	enrol()
	connect(told)
	if d, err := s.Desired(ctx, "a"); err != nil || d.Release != "r-1" {
		t.Errorf("a shop that trades is to run %+v, %v", d, err)
	}
	enrol()
	connect(0)
	if d, err := s.Desired(ctx, "a"); !errors.Is(err, sites.ErrNotFound) {
		t.Errorf("new boxes begin with %+v, %v", d, err)
	}
	if st := assign(); st.Desired != "r-1" || st.DesiredGeneration == st.Generation {
		t.Errorf("nobody pokes new boxes that get what the old ones had: %+v", st)
	}
}
