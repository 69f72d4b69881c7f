package why

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

// shop is a site on release 1. Release 2 changes pos and menu and leaves base as it is.
type shop struct {
	*facts
	rest *assignment.Rollout // the rollout of release 2
}

func rolloutOf(apps ...string) *assignment.Rollout {
	spec := api.RolloutSpec{Release: "r-000002", Apps: apps}
	change := assignment.New(nil, "r-000001").TakeOver(assignment.Change{}, apps)
	return &assignment.Rollout{Name: spec.Release, Number: 2, Spec: spec, Policy: assignment.PolicyOf(spec, ""), Change: change}
}

func digestOf(text string) wire.Digest { return wire.DigestOf([]byte(text)) }

func newShop() *shop {
	rest := rolloutOf("menu", "pos")
	rest.Spec.Apps, rest.Wave, rest.Changed = nil, map[string]int{"oslo": 1}, map[string]bool{"pos": true, "menu": true}
	rest.Spec.Waves = []api.Wave{{Name: "first", AtOnce: 5}, {Name: "others"}}
	rest.Policy, rest.Status = assignment.PolicyOf(rest.Spec, ""), rollout.Status{State: rollout.Running, Message: "wave first: 1 of 3 sites settled"}
	began := time.Date(2026, 5, 4, 10, 0, 0, 0, time.UTC)
	rest.Created = began
	newest := &api.Release{ObjectMeta: metav1.ObjectMeta{CreationTimestamp: metav1.NewTime(began)}}
	for app, bundle := range map[string]string{"pos": "pos 2", "menu": "menu 2", "base": "base"} {
		newest.Spec.Apps = append(newest.Spec.Apps, api.ReleaseApp{Name: app, Variants: []api.Variant{{Digest: string(digestOf(bundle))}}})
	}
	s := &shop{rest: rest, facts: &facts{
		ledger: assignment.New([]*assignment.Rollout{rest}, ""),
		site:   &sites.Seat{Site: "oslo", Phase: api.PhaseConnected, Generation: 1, Accepted: 1}, object: &api.Site{}, newest: newest,
	}}
	s.object.CreationTimestamp = metav1.NewTime(began.Add(-time.Hour))
	s.assign("r-000001", "pos", "pos 1", "menu", "menu 1", "base", "base")
	return s
}

// assign gives the site a release with apps and their bundles, and lets it run them.
func (s *shop) assign(release string, apps ...string) {
	s.site.Release, s.site.Apps, s.site.States, s.reported = release, nil, nil, nil
	for i := 0; i < len(apps); i += 2 {
		s.site.Apps = append(s.site.Apps, sites.ToldApp{App: apps[i], Bundle: digestOf(apps[i+1])})
		s.reports(apps[i], wire.StateHealthy, apps[i+1], apps[i+1], "")
	}
}

func (s *shop) two() { s.assign("r-000002", "pos", "pos 2", "menu", "menu 2", "base", "base") }

// reports sets the site's report on an app.
func (s *shop) reports(app string, state wire.State, runs, wanted, text string) {
	for i := range s.reported {
		if s.reported[i].Name == app {
			s.reported[i] = wire.AppStatus{Name: app, State: state, Bundle: digestOf(runs), Wanted: digestOf(wanted), Text: text}
			s.reported[i] = statustext.WithFacts(s.reported[i])
			s.site.States[i] = sites.AppState{App: app, State: state, Bundle: digestOf(runs), Wanted: digestOf(wanted)}
			return
		}
	}
	s.reported, s.site.States = append(s.reported, wire.AppStatus{Name: app}), append(s.site.States, sites.AppState{})
	s.reports(app, state, runs, wanted, text)
}

func (s *shop) menuFails() {
	s.two()
	s.reports("menu", wire.StateRolledBack, "menu 1", "menu 2", "rolled back: no such image")
}

func (s *shop) undo() {
	s.rest.Spec.Undo, s.rest.Spec.Reason = "r-000001", "prices"
	s.rest.Policy, s.rest.Status.State = assignment.PolicyOf(s.rest.Spec, ""), rollout.Undone
	s.ledger.Steer(s.rest, s.rest)
}

func (s *shop) halt() {
	s.rest.Spec.Hold, s.rest.Status.State, s.rest.Status.Message = true, rollout.Halted, "halted in wave first: 2 of 3 sites that answered failed"
	s.rest.Policy = assignment.PolicyOf(s.rest.Spec, "")
}

func (s *shop) leave() { delete(s.rest.Wave, "oslo") }

// The explanation is true whatever its apps, the site itself and the rollout do.
func TestWhy(t *testing.T) {
	for _, row := range []struct {
		name, app string
		set       func(s *shop)
		want      string
	}{
		{"all is well", "", (*shop).two, "it runs r-000002"},
		{"an app is well", "pos", (*shop).two, "it runs r-000002"},
		{"another app of the rollout went back", "pos", (*shop).menuFails, "it runs r-000002"},
		{"the app went back", "menu", (*shop).menuFails, "menu: rolled back: no such image"},
		{"some app went back", "", (*shop).menuFails, "menu: rolled back: no such image"},
		{"the worst of two", "", func(s *shop) { s.menuFails(); s.reports("pos", wire.StateProgressing, "pos 2", "pos 2", "starts") }, "menu: rolled back: no such image"},
		{"every suspect", "", func(s *shop) {
			s.two()
			s.reports("pos", wire.StateProgressing, "pos 2", "pos 2", statustext.AwaitsProof)
			s.reports("menu", wire.StateProgressing, "menu 2", "menu 2", statustext.PutBack)
		}, "pos: " + statustext.AwaitsProof + "\nmenu: " + statustext.PutBack},
		{"every failing app", "", func(s *shop) {
			s.menuFails()
			s.reports("pos", wire.StateFailed, "pos 1", "pos 2", "")
			s.reports("base", wire.StateDegraded, "base", "base", "disk full")
		}, "menu: rolled back: no such image\nbase: disk full\npos cannot be applied"},
		{"a failing app that the release does not change", "", func(s *shop) { s.two(); s.reports("base", wire.StateDegraded, "base", "base", "disk full") }, "it runs r-000002\nbase: disk full"},
		{"an app that an earlier release still changes", "", func(s *shop) { s.two(); s.reports("base", wire.StateProgressing, "base", "base", "starting") }, "it runs r-000002\nbase: starting"},
		{"a failing app before the site's turn", "", func(s *shop) { s.reports("pos", wire.StateDegraded, "pos 1", "pos 1", "crashes") }, "the site is in wave others, and wave first: 1 of 3 sites settled\npos: crashes"},
		{"an app that is held back", "", func(s *shop) { s.two(); s.site.Unfit = map[string]string{"oven": "needs an upgrade"} }, "oven: needs an upgrade\nit runs r-000002"},
		{"no words of its own", "pos", func(s *shop) { s.two(); s.reports("pos", wire.StatePending, "pos 1", "pos 2", "") }, "pos is not applied yet"},
		{"away with a bad app", "menu", func(s *shop) { s.menuFails(); s.site.Phase = api.PhaseAway }, "menu: rolled back: no such image; the site is offline"},
		{"away since it was told", "pos", func(s *shop) {
			s.two()
			s.reports("pos", wire.StateHealthy, "pos 1", "pos 1", "")
			s.site.Phase = api.PhaseAway
		}, "r-000002 is assigned, and the site is offline"},
		{"told a moment ago", "pos", func(s *shop) {
			s.two()
			s.reports("pos", wire.StateHealthy, "pos 1", "pos 1", "")
			s.site.Generation, s.site.ToldAt = 2, time.Date(2026, 5, 4, 11, 0, 0, 0, time.UTC)
		}, "the site was assigned r-000002 at 2026-05-04T11:00:00Z and is fetching it"},

		{"its wave is to come", "", nil, "the site is in wave others, and wave first: 1 of 3 sites settled"},
		{"its wave is to come, by app", "pos", nil, "the site is in wave others, and wave first: 1 of 3 sites settled"},
		{"its wave is to come, and it is away", "", func(s *shop) { s.site.Phase = api.PhaseAway }, "the site is offline; the site is in wave others, and wave first: 1 of 3 sites settled"},
		{"it is its turn", "", func(s *shop) { s.rest.Wave["oslo"] = 0 }, "the site waits for its turn: 5 change at a time"},
		{"it is its turn, and it is away", "", func(s *shop) { s.rest.Wave["oslo"], s.site.Phase = 0, api.PhaseAway }, "the site is offline; it gets r-000002 once it is connected"},
		{"the app is the same", "base", nil, "base is the same in r-000002 as in r-000001, which the site is assigned"},
		{"the app is the same, and ill", "base", func(s *shop) { s.reports("base", wire.StateDegraded, "base", "base", "disk full") }, "base: disk full; base is the same in r-000002 as in r-000001, which the site is assigned"},
		{"nothing to change", "", func(s *shop) { s.leave(); s.assign("r-000001", "base", "base") }, "r-000002 changes nothing here; the site is assigned the release when all waves have passed"},
		{"it came later", "", func(s *shop) { s.leave(); s.object.CreationTimestamp = metav1.Now() }, "the site joined after r-000002 began, and gets it when all waves have passed"},
		{"it was pinned when the rollout began", "", (*shop).leave, "the site is in no wave of r-000002, and gets it when all have passed"},

		{"its first app came from another rollout", "", func(s *shop) {
			s.leave()
			s.assign("")
			s.site.Apart, s.rest.Status = map[string]string{"oven": "r-000002"}, rollout.Status{State: rollout.Done, Wave: 1}
		}, "the site waits for its turn"},

		{"halted before it", "pos", (*shop).halt, "r-000002 is halted in wave first: 2 of 3 sites that answered failed"},
		{"halted, of an app that is the same", "base", (*shop).halt, "base is the same in r-000002 as in r-000001, which the site is assigned"},
		{"held after it went to all", "", func(s *shop) {
			s.rest.Spec.Hold, s.rest.Spec.Reason, s.rest.SteeredBy, s.rest.Status.State = true, "stocktaking", "ann", rollout.Done
			s.rest.Policy = assignment.PolicyOf(s.rest.Spec, "")
		}, "r-000002 is held by ann: stocktaking"},
		{"undone, and back", "pos", (*shop).undo, "it runs r-000001, because r-000002 is undone: prices"},
		{"undone, and not told yet", "pos", func(s *shop) { s.two(); s.undo() }, "r-000002 is undone, and the site is about to be assigned r-000001"},
		{"pinned to a deleted release", "pos", func(s *shop) { s.site.Pin, s.pinMissing = "r-000000", true },
			"the site is pinned to r-000000, which does not exist, so it keeps what it has: pin another release, or remove the pin"},
		{"pinned", "pos", func(s *shop) { s.site.Pin = "r-000001" }, "the site is pinned to r-000001"},
		{"suspended", "", func(s *shop) { s.site.Suspend = true }, "the site is suspended: it keeps what it has"},
		{"nothing was released", "", func(s *shop) { s.ledger.Active = nil }, "there is no release yet"},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := newShop()
			if row.set != nil {
				row.set(s)
			}
			if got := s.explain(row.app).Why; got != row.want {
				t.Errorf("%s\nwant %s", got, row.want)
			}
		})
	}
}

// A rollout of an app that the site does not have says nothing about the site.
func TestWhyOfOthersApps(t *testing.T) {
	s := newShop()
	oven := rolloutOf("oven")
	oven.Name, oven.Wave, oven.Changed, oven.Status.State, oven.Status.Message = "r-000002-oven", map[string]int{}, map[string]bool{"oven": true}, rollout.Halted, "halted in wave 1"
	s.ledger = assignment.New([]*assignment.Rollout{oven, s.rest}, "")
	s.two()
	s.site.Apart = map[string]string{"oven": "r-000001"}
	if got := s.explain(""); got.Why != "it runs r-000002" || got.Rollout != "r-000002" {
		t.Errorf("%+v", got)
	}
}

func TestUntargeted(t *testing.T) {
	south, err := labels.Parse("region=south")
	if err != nil {
		t.Fatal(err)
	}
	apps := []*repo.App{{Name: "pos"}, {Name: "screens", Targets: []repo.Target{{Sites: south}}}}
	site := &sites.Seat{Site: "oslo", Labels: map[string]string{"region": "north"}}
	for _, row := range []struct{ app, want, err, try string }{
		{"pos", "", "", ""},
		{"screens", "the site does not get screens: no target of the app selects it", "", ""},
		{"psos", "", `there is no such app as "psos"`, "did you mean --app pos?"},
		{"warehouse", "", `there is no such app as "warehouse"`, "see atoll fleet app list"},
	} {
		got, err := untargeted(apps, site, nil, row.app)
		said := ""
		if err != nil {
			said = err.Error()
		}
		if got != row.want || said != row.err || !strings.Contains(remedy.Of(err), row.try) {
			t.Errorf("%s: %q, %v (%s)", row.app, got, err, remedy.Of(err))
		}
	}
}
