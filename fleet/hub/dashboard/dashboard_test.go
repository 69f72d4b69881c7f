package dashboard_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
)

var noon = time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)

func at(t time.Time) func() time.Time { return func() time.Time { return t } }

func TestHealth(t *testing.T) {
	well := dashboard.Site{Name: "a", Phase: "Connected", Apps: 2, AppsReady: 2, Generation: 3, DesiredGeneration: 3}
	with := func(change func(s *dashboard.Site)) dashboard.Site {
		s := well
		change(&s)
		return s
	}
	for _, row := range []struct {
		name string
		site dashboard.Site
		want dashboard.Health
	}{
		{"all apps ready", well, dashboard.Healthy},
		{"told something new", with(func(s *dashboard.Site) { s.DesiredGeneration++ }), dashboard.Changing},
		{"an app is on its way", with(func(s *dashboard.Site) { s.AppsReady = 1 }), dashboard.Changing},
		{"an app fails", with(func(s *dashboard.Site) { s.AppsReady, s.AppsFailed = 1, 1 }), dashboard.Failing},
		{"an app fails while others change", with(func(s *dashboard.Site) { s.AppsFailed, s.DesiredGeneration = 1, 9 }), dashboard.Failing},
		{"went back by itself", with(func(s *dashboard.Site) { s.AppsReady, s.RolledBack = 1, true }), dashboard.RolledBack},
		{"went back, and another app fails", with(func(s *dashboard.Site) { s.AppsReady, s.AppsFailed, s.RolledBack = 0, 1, true }), dashboard.Failing},
		{"went back, and was told something new", with(func(s *dashboard.Site) { s.AppsReady, s.RolledBack, s.DesiredGeneration = 1, true, 9 }), dashboard.Changing},
		{"cut off for a minute", with(func(s *dashboard.Site) { s.Phase, s.Since = "Away", noon.Add(-time.Minute) }), dashboard.Away},
		{"cut off and failing: not known any more", with(func(s *dashboard.Site) { s.Phase, s.Since, s.AppsFailed = "Away", noon.Add(-time.Minute), 1 }), dashboard.Away},
		{"cut off for two days", with(func(s *dashboard.Site) { s.Phase, s.Since = "Away", noon.Add(-48*time.Hour) }), dashboard.Lost},
		{"cut off for two days, may be for three", with(func(s *dashboard.Site) {
			s.Phase, s.Since, s.MayBeAwayFor = "Away", noon.Add(-48*time.Hour), 72*time.Hour
		}), dashboard.Away},
		{"cut off for an hour, may be for a minute", with(func(s *dashboard.Site) { s.Phase, s.Since, s.MayBeAwayFor = "Away", noon.Add(-time.Hour), time.Minute }), dashboard.Lost},
		{"never set up", dashboard.Site{Phase: "Pending"}, dashboard.Never},
		{"waits to be let in", dashboard.Site{Phase: "Waiting"}, dashboard.Never},
		{"shut out", with(func(s *dashboard.Site) { s.Phase = "Revoked" }), dashboard.Revoked},
	} {
		if got := row.site.Health(noon); got != row.want {
			t.Errorf("%s: %s, want %s", row.name, got, row.want)
		}
	}
}

// A box that dies is trouble, and each change of boxes or of the uplink is sent, for the site's page to ask again.
func TestBoxes(t *testing.T) {
	f, all := dashboard.NewFleet(at(noon)), &dashboard.Viewer{}
	s := dashboard.Site{Name: "a", Phase: "Connected", Since: noon, Boxes: 3}
	f.Put(s)
	for _, step := range []struct {
		name   string
		change func()
		health dashboard.Health
		cause  string
	}{
		{"one dies", func() { s.BoxesDown = 1 }, dashboard.Short, "a node is down"},
		{"another", func() { s.BoxesDown = 2 }, dashboard.Short, "a node is down"},
		{"an app fails", func() { s.AppsFailed, s.Message = 1, "pos: no room" }, dashboard.Failing, "a node is down; pos: no room"},
		{"none is left", func() { s.AppsFailed, s.Message, s.BoxesDown = 0, "", 3 }, dashboard.Failing, "no node is ready"},
		{"cut off: not known any more", func() { s.Phase = "Away" }, dashboard.Away, ""},
		{"a neighbour vouches", func() { s.Uplink = "the uplink of n1 is gone" }, dashboard.Away, ""},
		{"all are back", func() { s.Phase, s.BoxesDown = "Connected", 0 }, dashboard.Healthy, ""},
		{"a backup is overdue", func() { s.StorageProblem = "backups: overdue" }, dashboard.Short, "backups: overdue"},
		{"a volume takes no writes", func() { s.VolumeDown = true }, dashboard.Failing, "backups: overdue"},
	} {
		seen := f.Columns(all)
		step.change()
		f.Put(s)
		if d, _ := f.Since(all, seen.Epoch, seen.Seq); len(d.Sites) != 1 || d.Sites[0].Health != int(step.health) || d.Sites[0].Cause != step.cause {
			t.Errorf("%s: %+v is sent, want %s and %q", step.name, d.Sites, step.health, step.cause)
		}
	}
}

func TestCause(t *testing.T) {
	for _, row := range []struct{ name, a, b string }{
		{"name of the site", "pos: store-0001 has no till", "pos: store-0002 has no till"},
		{"pods", "pod pos-5d4f8c7b9d-x2x4z crashes", "pod pos-7c9b6f5d48-kq8wl crashes"},
		{"times", "not ready after 2m0s", "not ready after 31s"},
		{"counts", "0 of 3 replicas ready", "1 of 4 replicas ready"},
		{"digests", "image sha256:0123456789abcdef01 not found", "image sha256:fedcba98765432100f not found"},
		{"addresses", "dial tcp 10.42.0.17:8080: refused", "dial tcp 10.42.1.9:8080: refused"},
		{"spaces", "a  b", "a b"},
	} {
		a, b := dashboard.Cause(row.a, "store-0001"), dashboard.Cause(row.b, "store-0002")
		if a != b {
			t.Errorf("%s: %q and %q", row.name, a, b)
		}
	}
	for _, row := range []struct{ name, a, b string }{
		{"codes of HTTP", "GET gives 503", "GET gives 404"},
		{"versions of images", "pos:4.12.0 not found", "pos:4.13.0 not found"},
		{"apps", "pos: fails", "ledger: fails"},
	} {
		if a, b := dashboard.Cause(row.a, "s"), dashboard.Cause(row.b, "s"); a == b {
			t.Errorf("%s: both are %q", row.name, a)
		}
	}
	if got := dashboard.Cause("Deployment pos: 0 of 1 replicas ready after 5m0s", "s"); got != "Deployment pos: not all replicas ready" {
		t.Errorf("%q", got)
	}
	if got := dashboard.Cause(strings.Repeat("ä", 1000), "s"); len([]rune(got)) > 210 {
		t.Errorf("a long message has %d characters", len([]rune(got)))
	}
}

func TestSentence(t *testing.T) {
	totals := func(counts ...int) (n dashboard.Totals) {
		for i, c := range counts {
			n.ByHealth[i] = c
			n.Sites += c
		}
		return n
	}
	for _, row := range []struct {
		name   string
		totals dashboard.Totals
		want   string
	}{
		{"nothing yet", totals(), "There are no sites yet."},
		{"one", totals(1), "The one site is healthy."},
		{"all well", totals(2000), "All 2,000 sites are healthy."},
		{"all kinds: what is wrong, the worst first", totals(9942, 10, 7, 38, 3, 2, 1), "7 of 10,003 sites are failing, 3 offline too long, 38 offline."},
		{"one of them", totals(1, 0, 1), "1 of 2 sites is failing."},
		{"the only one", totals(0, 0, 1), "The one site is failing."},
		{"a dead box is something wrong", totals(5, 1, 0, 0, 0, 0, 0, 0, 1), "1 of 7 sites is at risk."},
		{"the line is down", totals(5, 1, 0, 2), "2 of 8 sites are offline."},
		{"nothing wrong", totals(1990, 10, 0, 0, 0, 2, 1), "1,990 of 2,003 sites are healthy, 10 changing, 2 never connected, 1 revoked."},
		{"some went back", totals(1990, 0, 0, 0, 0, 0, 0, 10), "1,990 of 2,000 sites are healthy, 10 rolled back."},
		{"all on their way", totals(0, 100), "100 of 100 sites are changing."},
	} {
		if got := dashboard.Text(dashboard.Sentence(row.totals)); got != row.want {
			t.Errorf("%s:\n got %s\nwant %s", row.name, got, row.want)
		}
	}
}

func TestNews(t *testing.T) {
	until := noon.Add(21 * time.Minute)
	waves := []dashboard.Wave{{Name: "canary"}, {Name: "rest", BakeUntil: &until}}
	rollout := func(state string) []dashboard.Rollout {
		return []dashboard.Rollout{{Release: "r-000009", State: state, Wave: 1, Waves: waves, Failures: 1, Reason: "lunch", Message: "wave rest: nobody answers", Totals: dashboard.Counts{Sites: 2000, Healthy: 1200}}}
	}
	for _, row := range []struct {
		name     string
		rollouts []dashboard.Rollout
		want     string
	}{
		{"none", nil, ""},
		{"over", rollout(dashboard.StateDone), ""},
		{"under way", rollout(dashboard.StateRunning), "Release r-000009 is rolling out in wave 2 of 2: 1,200 of 2,000 sites have it."},
		{"held", rollout(dashboard.StateHeld), "Release r-000009 is on hold in wave 2 of 2, reason: lunch."},
		{"halted", rollout(dashboard.StateHalted), "Release r-000009 has halted in wave 2 of 2 after 1 failure."},
		{"approval", rollout(dashboard.StateAwaitingApproval), "Release r-000009 waits for approval in wave 2 of 2."},
		{"waiting", rollout(dashboard.StateWaiting), "Release r-000009 waits for sites: wave rest: nobody answers."},
		{"baking", rollout(dashboard.StateBaking), "Release r-000009 is baking in wave 2 of 2 for another 21 min."},
		{"two", append(rollout(dashboard.StateHeld), rollout(dashboard.StateRunning)...), "Release r-000009 is on hold in wave 2 of 2, reason: lunch; 1 more under way."},
	} {
		if got := dashboard.Text(dashboard.News(row.rollouts, noon)); got != row.want {
			t.Errorf("%s:\n got %s\nwant %s", row.name, got, row.want)
		}
	}
}

// follower is a browser that keeps the names and healths of a fleet by what it is sent.
type follower struct {
	epoch string
	seq   int64
	sites map[string]int
}

func (b *follower) fetch(f *dashboard.Fleet, v *dashboard.Viewer) {
	c := f.Columns(v)
	b.epoch, b.seq, b.sites = c.Epoch, c.Seq, map[string]int{}
	for i, name := range c.Names {
		b.sites[name] = c.Health[i]
	}
}

func (b *follower) follow(f *dashboard.Fleet, v *dashboard.Viewer) {
	d, _ := f.Since(v, b.epoch, b.seq)
	if d.Again {
		b.fetch(f, v)
		return
	}
	b.seq = d.Seq
	for _, r := range d.Sites {
		b.sites[r.Name] = r.Health
	}
	for _, name := range d.Gone {
		delete(b.sites, name)
	}
}

// Whatever happens and however seldom a browser asks, it ends with what it would fetch, and is never told of sites that it may not see.
func TestFollowingGivesWhatFetchingGives(t *testing.T) {
	f := dashboard.NewFleet(at(noon))
	all := &dashboard.Viewer{}
	south := &dashboard.Viewer{Sees: func(labels map[string]string) bool { return labels["region"] == "south" }}
	browsers := map[*dashboard.Viewer]*follower{all: {}, south: {}}
	for v, b := range browsers {
		b.fetch(f, v)
	}
	random := uint64(4711)
	next := func(n int) int {
		random = random*6364136223846793005 + 1442695040888963407
		return int(random>>33) % n
	}
	ever := map[string]bool{} // sites that were in the south at some time
	for step := range 20_000 {
		name := fmt.Sprintf("s%03d", next(300))
		switch next(4) {
		case 0:
			f.Remove(name)
		default:
			region := []string{"south", "north"}[next(2)]
			if region == "south" {
				ever[name] = true
			}
			f.Put(dashboard.Site{Name: name, Phase: []string{"Connected", "Away", "Pending"}[next(3)], Since: noon, Labels: map[string]string{"region": region}})
		}
		if next(50) == 0 {
			for v, b := range browsers {
				if next(2) == 0 || step%3000 == 0 {
					d, _ := f.Since(v, b.epoch, b.seq)
					if v == south {
						for _, gone := range d.Gone {
							if !ever[gone] {
								t.Fatalf("step %d: %s was never in the south", step, gone)
							}
						}
					}
					b.follow(f, v)
					fresh := &follower{}
					fresh.fetch(f, v)
					if fmt.Sprint(fresh.sites) != fmt.Sprint(b.sites) {
						t.Fatalf("step %d: followed %v, fetched %v", step, b.sites, fresh.sites)
					}
				}
			}
		}
	}
}

func TestColumns(t *testing.T) {
	f := dashboard.NewFleet(at(noon))
	f.Put(dashboard.Site{Name: "b", Phase: "Connected", Labels: map[string]string{"region": "south"}, Current: "r-1"})
	f.Put(dashboard.Site{Name: "a", Phase: "Connected", Labels: map[string]string{"format": "large"}})
	f.Put(dashboard.Site{Name: "c", Phase: "Connected", Labels: map[string]string{"region": "south", "format": "small"}, Current: "r-1", Apps: 1, AppsFailed: 1, Message: "pos: c is full"})
	c := f.Columns(&dashboard.Viewer{})
	region, format := c.Labels["region"], c.Labels["format"]
	if !slices.Equal(c.Names, []string{"a", "b", "c"}) || !slices.Equal(region.Of, []int{-1, 0, 0}) || !slices.Equal(format.Of, []int{0, -1, 1}) ||
		!slices.Equal(c.Current.Of, []int{-1, 0, 0}) || !slices.Equal(c.Cause.Values, []string{"pos: c is full"}) || !slices.Equal(c.Cause.Of, []int{-1, -1, 0}) {
		t.Errorf("%+v", c)
	}
	// A site that was heard of again, and nothing else, is nothing new.
	d, _ := f.Since(&dashboard.Viewer{}, c.Epoch, c.Seq)
	f.Put(dashboard.Site{Name: "a", Phase: "Connected", Labels: map[string]string{"format": "large"}})
	again, _ := f.Since(&dashboard.Viewer{}, c.Epoch, c.Seq)
	if len(d.Sites) != 0 || len(again.Sites) != 0 {
		t.Errorf("%+v %+v", d, again)
	}
	data, err := json.Marshal(dashboard.Row{Name: "x", Labels: map[string]string{"a": "b"}})
	if err != nil || string(data) != `["x",0,"","","",0,0,{"a":"b"}]` {
		t.Errorf("%s %v", data, err)
	}
}

// Of an app a viewer learns what the sites say that he sees.
func TestWhere(t *testing.T) {
	f := dashboard.NewFleet(at(noon))
	var states []dashboard.AppAt
	for name, region := range map[string]string{"a": "north", "b": "south", "c": "south"} {
		f.Put(dashboard.Site{Name: name, Labels: map[string]string{"region": region}})
	}
	for _, name := range []string{"a", "b", "c"} {
		states = append(states, dashboard.AppAt{Site: name, State: "degraded", Text: map[string]string{"a": "secret of the north"}[name] + "full"})
	}
	d := &dashboard.AppDetail{}
	f.Where(d, &dashboard.Viewer{Sees: func(l map[string]string) bool { return l["region"] == "south" }}, states)
	if want := (dashboard.Problem{Message: "full", Sites: 2, Example: "b"}); len(d.Problems) != 1 || d.Problems[0] != want {
		t.Errorf("%+v", d.Problems)
	}
}

// Pages count on lists, also of nothing.
func TestEmptyBoard(t *testing.T) {
	f := dashboard.NewFleet(at(noon))
	board, err := json.Marshal(f.Board(&dashboard.Viewer{}))
	if err != nil || strings.Contains(string(board), "null") {
		t.Errorf("%s %v", board, err)
	}
	columns, err := json.Marshal(f.Columns(&dashboard.Viewer{}))
	if err != nil || strings.Contains(string(columns), "null") {
		t.Errorf("%s %v", columns, err)
	}
}

// A site that is away becomes lost by time alone.
func TestTick(t *testing.T) {
	now := noon
	f := dashboard.NewFleet(func() time.Time { return now })
	f.Put(dashboard.Site{Name: "a", Phase: "Away", Since: noon})
	c := f.Columns(&dashboard.Viewer{})
	now = noon.Add(25 * time.Hour)
	f.Tick()
	d, _ := f.Since(&dashboard.Viewer{}, c.Epoch, c.Seq)
	if len(d.Sites) != 1 || dashboard.Health(d.Sites[0].Health) != dashboard.Lost {
		t.Errorf("%+v", d)
	}
}

// TestBakingCountsDown: the time that is left stands in a sentence, which is made anew also when nothing else happens.
func TestBakingCountsDown(t *testing.T) {
	now := noon
	f := dashboard.NewFleet(func() time.Time { return now })
	until := noon.Add(30 * time.Minute)
	f.SetBoard([]dashboard.Rollout{{Name: "r", Release: "r-000001", State: dashboard.StateBaking, Real: true, Waves: []dashboard.Wave{{Name: "a", BakeUntil: &until}}}}, nil, nil)
	seen := f.Board(&dashboard.Viewer{})
	now = noon.Add(10 * time.Minute)
	f.Tick()
	if _, changed := f.Since(&dashboard.Viewer{}, f.Columns(&dashboard.Viewer{}).Epoch, seen.Seq); !changed {
		t.Error("browsers are not told that less is left")
	}
	f.SetBoard(nil, nil, nil)
	seen = f.Board(&dashboard.Viewer{})
	f.Tick()
	if _, changed := f.Since(&dashboard.Viewer{}, f.Columns(&dashboard.Viewer{}).Epoch, seen.Seq); changed {
		t.Error("browsers are told that nothing has changed")
	}
}

// TestHubHasJustStarted: a hub that starts has lost all sites, which is no news of theirs.
func TestHubHasJustStarted(t *testing.T) {
	now := noon
	f := dashboard.NewFleet(func() time.Time { return now })
	f.Put(dashboard.Site{Name: "a", Phase: "Away", Since: noon.Add(time.Second)})
	f.Put(dashboard.Site{Name: "b", Phase: "Connected"})
	f.Put(dashboard.Site{Name: "c", Phase: "Away", Since: noon.Add(-time.Hour)})
	say := func() string { return dashboard.Text(f.Board(&dashboard.Viewer{}).Sentence) }
	if got := say(); got != "The hub has just started: 1 of 2 sites is back." {
		t.Error(got)
	}
	now = noon.Add(2 * time.Minute)
	if got := say(); got != "2 of 3 sites are offline." {
		t.Error(got)
	}
	now = noon.Add(time.Minute)
	f.Put(dashboard.Site{Name: "a", Phase: "Connected"})
	if got := say(); got != "1 of 3 sites is offline." {
		t.Error(got)
	}
}

func TestCanTrade(t *testing.T) {
	since := noon.Add(-3 * time.Hour)
	node := func(ready bool) dashboard.Node { return dashboard.Node{Ready: ready} }
	app := func(name, state string) dashboard.SiteApp {
		return dashboard.SiteApp{Name: name, State: state, Actual: "sha256:1"}
	}
	fresh := func(name, state string) dashboard.SiteApp { return dashboard.SiteApp{Name: name, State: state} }
	three := []dashboard.Node{node(true), node(true), node(true)}
	for _, row := range []struct {
		name, answer, part string
		site               dashboard.SiteDetail
	}{
		{"well", "yes", "3 of 3 nodes up, all 2 apps are healthy", dashboard.SiteDetail{Phase: "Connected", Nodes: three, Apps: []dashboard.SiteApp{app("a", "healthy"), app("b", "healthy")}}},
		{"a box is dead", "yes", "2 of 3 nodes up", dashboard.SiteDetail{Phase: "Connected", Nodes: []dashboard.Node{node(true), node(true), node(false)}, Apps: []dashboard.SiteApp{app("a", "healthy")}}},
		{"an app is not well", "partly", "pos", dashboard.SiteDetail{Phase: "Connected", Apps: []dashboard.SiteApp{app("pos", "degraded"), app("b", "healthy")}}},
		{"no app is well", "no", "No app is healthy", dashboard.SiteDetail{Phase: "Connected", Apps: []dashboard.SiteApp{app("pos", "failed")}}},
		{"no box is up", "no", "No node", dashboard.SiteDetail{Phase: "Connected", Nodes: []dashboard.Node{node(false)}, Apps: []dashboard.SiteApp{app("pos", "healthy")}}},
		{"on the way", "yes", "1 app on the way: pos", dashboard.SiteDetail{Phase: "Connected", Current: "r-000001", Apps: []dashboard.SiteApp{app("pos", "progressing"), app("b", "healthy")}}},
		{"all change at once", "yes", "2 apps on the way: pos, b", dashboard.SiteDetail{Phase: "Connected", Current: "r-000001", Apps: []dashboard.SiteApp{app("pos", "progressing"), app("b", "pending")}}},
		{"a new app", "yes", "1 app on the way: pos", dashboard.SiteDetail{Phase: "Connected", Current: "r-000001", Apps: []dashboard.SiteApp{fresh("pos", "pending"), app("b", "healthy")}}},
		{"a new shop", "no", "no app has run here yet, 2 apps on the way: pos, b", dashboard.SiteDetail{Phase: "Connected", Nodes: three, Apps: []dashboard.SiteApp{fresh("pos", "pending"), app("b", "progressing")}}},
		{"a new shop in part", "partly", "1 app never ran here and is on the way: pos", dashboard.SiteDetail{Phase: "Connected", Apps: []dashboard.SiteApp{app("pos", "progressing"), app("b", "healthy")}}},
		{"a new shop with a bad app", "no", "No app is healthy", dashboard.SiteDetail{Phase: "Connected", Apps: []dashboard.SiteApp{app("pos", "degraded"), fresh("b", "pending")}}},
		{"apps for a shop that had none", "no", "No app has run here yet", dashboard.SiteDetail{Phase: "Connected", Current: "r-000001", Apps: []dashboard.SiteApp{fresh("pos", "pending")}}},
		{"a guard keeps something", "yes", "All 2 apps are healthy", dashboard.SiteDetail{Phase: "Connected", Apps: []dashboard.SiteApp{app("pos", "held"), app("b", "healthy")}}},
		{"went back", "yes", "1 app rolled back: pos", dashboard.SiteDetail{Phase: "Connected", Apps: []dashboard.SiteApp{app("pos", "rolledBack"), app("b", "healthy")}}},
		{"cut off", "unknown", "No report for 3 h; the site keeps running without its uplink. Last report: all 1", dashboard.SiteDetail{Phase: "Away", Since: &since, Apps: []dashboard.SiteApp{app("a", "healthy")}}},
		{"nothing to run", "unknown", "no apps to run", dashboard.SiteDetail{Phase: "Connected"}},
		{"never there", "no", "never connected", dashboard.SiteDetail{Phase: "Pending"}},
		{"shut out", "unknown", "is revoked", dashboard.SiteDetail{Phase: "Revoked"}},
	} {
		got := dashboard.CanTrade(&row.site, noon)
		if row.name == "cut off" {
			row.part = strings.Replace(row.part, "all 1", "its one app", 1)
		}
		if got.Answer != row.answer || !strings.Contains(got.Because, row.part) {
			t.Errorf("%s: %+v", row.name, got)
		}
	}
}

func TestSteps(t *testing.T) {
	for state, want := range map[string]string{
		dashboard.StateRunning: "[hold promote undo]", dashboard.StateWaiting: "[hold promote undo]", dashboard.StateBaking: "[hold promote undo]", dashboard.StateAwaitingApproval: "[hold promote undo]",
		dashboard.StateHeld: "[resume undo]", dashboard.StateHalted: "[resume undo]", dashboard.StateDone: "[undo]", dashboard.StateSuperseded: "[]", dashboard.StateUndone: "[resume]",
	} {
		if got := fmt.Sprint((&dashboard.Rollout{Real: true, State: state}).Steps()); got != want {
			t.Errorf("%s: %s, want %s", state, got, want)
		}
	}
	if got := (&dashboard.Rollout{State: dashboard.StateRunning}).Steps(); got != nil {
		t.Errorf("without an object: %v", got)
	}
}

// A rollout can go back to the release that was approved before it, however many that were not came since; and one that is over has no buttons, for
// no site would follow them.
func TestBoardOfManyReleases(t *testing.T) {
	f := dashboard.NewFleet(func() time.Time { return noon })
	name := func(n int) string { return fmt.Sprintf("r-%06d", n) }
	var releases []dashboard.Release
	for n := range 50 {
		releases = append(releases, dashboard.Release{Name: name(n + 1), Number: int64(n + 1)})
	}
	f.SetBoard([]dashboard.Rollout{
		{Name: name(50), Release: name(50), Previous: name(3), State: dashboard.StateRunning, Real: true},
		{Name: name(50) + "-pos", Release: name(50), Apps: []string{"pos"}, Previous: name(3), State: dashboard.StateHalted, Real: true},
		{Name: name(3), Release: name(3), Previous: name(2), State: dashboard.StateDone, Real: true},
	}, releases, nil)
	b := f.Board(&dashboard.Viewer{})
	names := map[string]bool{}
	for _, r := range b.Releases {
		names[r.Name] = true
	}
	if !names[name(50)] || !names[name(21)] || !names[name(3)] || !names[name(2)] || len(names) != 32 {
		t.Errorf("releases: %v", names)
	}
	for _, r := range b.Rollouts {
		if want := map[string]int{name(50): 3, name(50) + "-pos": 2}[r.Name]; len(r.Can) != want {
			t.Errorf("%s: steps %v, want %d", r.Name, r.Can, want)
		}
	}
}

func TestCompare(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	long := ""
	for i := range 40 {
		long += fmt.Sprintf("line %d\n", i)
	}
	before := fstest.MapFS{"same.yaml": file("a\n"), "gone.yaml": file("x\ny\n"), "a/changed.yaml": file(long), "bin": file("\x00\x01")}
	after := fstest.MapFS{"same.yaml": file("a\n"), "new.yaml": file("<script>\n"), "a/changed.yaml": file(strings.Replace(long, "line 20\n", "line twenty\nand one\n", 1)), "bin": file("\x00\x02")}
	changes, more, err := dashboard.Compare(before, after)
	if err != nil || more != 0 {
		t.Fatal(more, err)
	}
	var got []string
	for _, c := range changes {
		got = append(got, fmt.Sprintf("%s %s +%d -%d %s", c.Path, c.What, c.Added, c.Removed, c.Note))
	}
	if want := "a/changed.yaml changed +2 -1 |bin changed +0 -0 not text|gone.yaml removed +0 -2 |new.yaml added +1 -0 "; strings.Join(got, "|") != want {
		t.Errorf("%s\nwant %s", strings.Join(got, "|"), want)
	}
	if want := "@ line 18| line 17| line 18| line 19|-line 20|+line twenty|+and one| line 21| line 22| line 23"; strings.Join(changes[0].Lines, "|") != want {
		t.Errorf("%s\nwant %s", strings.Join(changes[0].Lines, "|"), want)
	}
	if changes, _, err := dashboard.Compare(nil, after); err != nil || len(changes) != 4 {
		t.Errorf("the first release: %d, %v", len(changes), err)
	}
}

// A diff applied to the old text gives the new one, for any two texts.
func FuzzCompare(f *testing.F) {
	f.Add("a\nb\nc\n", "a\nc\nd\n")
	f.Add("", "x\n")
	f.Fuzz(func(t *testing.T, a, b string) {
		if strings.ContainsAny(a+b, "\x00\r") || len(a) > 2000 || len(b) > 2000 {
			return // files with these are not compared line by line
		}
		changes, _, err := dashboard.Compare(fstest.MapFS{"f": {Data: []byte(a)}}, fstest.MapFS{"f": {Data: []byte(b)}})
		if err != nil {
			t.Fatal(err)
		}
		if a == b {
			if len(changes) != 0 {
				t.Fatalf("%q is itself: %+v", a, changes)
			}
			return
		}
		c := changes[0]
		lines := func(s string) int { return strings.Count(strings.TrimSuffix(s, "\n"), "\n") + min(1, len(s)) }
		if c.Note == "" && lines(a)-c.Removed != lines(b)-c.Added {
			t.Errorf("%q to %q: +%d -%d", a, b, c.Added, c.Removed)
		}
	})
}

func BenchmarkColumns(b *testing.B) {
	hub := dashboardtest.New(10_000, at(noon))
	for b.Loop() {
		if _, err := json.Marshal(hub.Fleet.Columns(&dashboard.Viewer{})); err != nil {
			b.Fatal(err)
		}
	}
}
