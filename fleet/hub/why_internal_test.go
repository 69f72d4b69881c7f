package hub

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/pkg/remedy"
)

// shop is a site as it is when somebody asks about it: on release 1, of which release 2 changes pos and menu and leaves base as it is.
type shop struct {
	*question
	w    *rollouts
	rest *rolling // the rollout of release 2
}

func digestOf(text string) wire.Digest { return wire.DigestOf([]byte(text)) }

func newShop() *shop {
	rest := rollingOver(nil)
	rest.spec.Apps, rest.wave, rest.changed = nil, map[string]int{"oslo": 1}, map[string]bool{"pos": true, "menu": true}
	rest.spec.Waves = []api.Wave{{Name: "first", AtOnce: 5}, {Name: "others"}}
	rest.policy, rest.status = policyOf(rest.spec, ""), rollout.Status{State: rollout.Running, Message: "wave first: 1 of 3 sites settled"}
	began := time.Date(2026, 5, 4, 10, 0, 0, 0, time.UTC)
	newest := &api.Release{ObjectMeta: metav1.ObjectMeta{CreationTimestamp: metav1.NewTime(began)}}
	for app, bundle := range map[string]string{"pos": "pos 2", "menu": "menu 2", "base": "base"} {
		newest.Spec.Apps = append(newest.Spec.Apps, api.ReleaseApp{Name: app, Variants: []api.Variant{{Digest: string(digestOf(bundle))}}})
	}
	s := &shop{w: &rollouts{active: []*rolling{rest}}, rest: rest, question: &question{
		seat: &sites.Seat{Site: "oslo", Phase: api.PhaseConnected, Generation: 1, Accepted: 1}, row: &api.Site{}, newest: newest,
	}}
	s.row.CreationTimestamp = metav1.NewTime(began.Add(-time.Hour))
	s.tell("r-000001", "pos", "pos 1", "menu", "menu 1", "base", "base")
	return s
}

// tell gives the site a release with apps and their bundles, and lets it run them.
func (s *shop) tell(release string, apps ...string) {
	s.seat.Release, s.seat.Apps, s.seat.States, s.said = release, nil, nil, nil
	for i := 0; i < len(apps); i += 2 {
		s.seat.Apps = append(s.seat.Apps, sites.ToldApp{App: apps[i], Bundle: digestOf(apps[i+1])})
		s.says(apps[i], wire.StateHealthy, apps[i+1], apps[i+1], "")
	}
}

func (s *shop) two() { s.tell("r-000002", "pos", "pos 2", "menu", "menu 2", "base", "base") }

// says is the site's word about an app.
func (s *shop) says(app string, state wire.State, runs, wanted, text string) {
	for i := range s.said {
		if s.said[i].Name == app {
			s.said[i] = wire.AppStatus{Name: app, State: state, Bundle: digestOf(runs), Wanted: digestOf(wanted), Text: text}
			s.seat.States[i] = sites.AppState{App: app, State: state, Bundle: digestOf(runs), Wanted: digestOf(wanted)}
			return
		}
	}
	s.said, s.seat.States = append(s.said, wire.AppStatus{Name: app}), append(s.seat.States, sites.AppState{})
	s.says(app, state, runs, wanted, text)
}

func (s *shop) menuFails() {
	s.two()
	s.says("menu", wire.StateRolledBack, "menu 1", "menu 2", "rolled back: no such image")
}

func (s *shop) undo() {
	s.rest.spec.Undo, s.rest.spec.Reason = "r-000001", "prices"
	s.rest.policy, s.rest.status.State = policyOf(s.rest.spec, ""), rollout.Undone
}

func (s *shop) halt() {
	s.rest.spec.Hold, s.rest.status.State, s.rest.status.Message = true, rollout.Halted, "halted in wave first: 2 of 3 sites that answered failed"
	s.rest.policy = policyOf(s.rest.spec, "")
}

func (s *shop) leave() { delete(s.rest.wave, "oslo") }

// A line about a site is true whatever its apps, the site itself and the rollout do.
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
		{"the worst of two", "", func(s *shop) { s.menuFails(); s.says("pos", wire.StateProgressing, "pos 2", "pos 2", "starts") }, "menu: rolled back: no such image"},
		{"every failing app", "", func(s *shop) {
			s.menuFails()
			s.says("pos", wire.StateFailed, "pos 1", "pos 2", "")
			s.says("base", wire.StateDegraded, "base", "base", "disk full")
		}, "menu: rolled back: no such image; also base: disk full; also pos cannot be applied"},
		{"a failing app that the release does not change", "", func(s *shop) { s.two(); s.says("base", wire.StateDegraded, "base", "base", "disk full") }, "it runs r-000002; also base: disk full"},
		{"a failing app before the site's turn", "", func(s *shop) { s.says("pos", wire.StateDegraded, "pos 1", "pos 1", "crashes") }, "it is in wave others, and wave first: 1 of 3 sites settled; also pos: crashes"},
		{"no words of its own", "pos", func(s *shop) { s.two(); s.says("pos", wire.StatePending, "pos 1", "pos 2", "") }, "pos is not applied yet"},
		{"away with a bad app", "menu", func(s *shop) { s.menuFails(); s.seat.Phase = api.PhaseAway }, "menu: rolled back: no such image; it cannot be reached"},
		{"away since it was told", "pos", func(s *shop) {
			s.two()
			s.says("pos", wire.StateHealthy, "pos 1", "pos 1", "")
			s.seat.Phase = api.PhaseAway
		}, "it was told r-000002, and it cannot be reached"},
		{"told a moment ago", "pos", func(s *shop) {
			s.two()
			s.says("pos", wire.StateHealthy, "pos 1", "pos 1", "")
			s.seat.Generation, s.seat.ToldAt = 2, time.Date(2026, 5, 4, 11, 0, 0, 0, time.UTC)
		}, "it was told r-000002 at 2026-05-04T11:00:00Z and fetches it"},

		{"its wave is to come", "", nil, "it is in wave others, and wave first: 1 of 3 sites settled"},
		{"its wave is to come, by app", "pos", nil, "it is in wave others, and wave first: 1 of 3 sites settled"},
		{"its wave is to come, and it is away", "", func(s *shop) { s.seat.Phase = api.PhaseAway }, "it cannot be reached; it is in wave others, and wave first: 1 of 3 sites settled"},
		{"it is its turn", "", func(s *shop) { s.rest.wave["oslo"] = 0 }, "it waits for its turn: 5 change at a time"},
		{"it is its turn, and it is away", "", func(s *shop) { s.rest.wave["oslo"], s.seat.Phase = 0, api.PhaseAway }, "it cannot be reached; it gets r-000002 once it is connected"},
		{"the app is the same", "base", nil, "base is the same in r-000002 as in r-000001, which it was told"},
		{"the app is the same, and ill", "base", func(s *shop) { s.says("base", wire.StateDegraded, "base", "base", "disk full") }, "base: disk full; base is the same in r-000002 as in r-000001, which it was told"},
		{"nothing to change", "", func(s *shop) { s.leave(); s.tell("r-000001", "base", "base") }, "r-000002 changes nothing here; the site is told so when all waves have passed"},
		{"it came later", "", func(s *shop) { s.leave(); s.row.CreationTimestamp = metav1.Now() }, "it came after r-000002 began, and gets it when all waves have passed"},
		{"it was pinned when the rollout began", "", (*shop).leave, "it is in no wave of r-000002, and gets it when all have passed"},

		{"halted before it", "pos", (*shop).halt, "r-000002 is halted in wave first: 2 of 3 sites that answered failed"},
		{"halted, of an app that is the same", "base", (*shop).halt, "base is the same in r-000002 as in r-000001, which it was told"},
		{"held after it went to all", "", func(s *shop) {
			s.rest.spec.Hold, s.rest.spec.Reason, s.rest.by, s.rest.status.State = true, "stocktaking", "ann", rollout.Done
			s.rest.policy = policyOf(s.rest.spec, "")
		}, "r-000002 is held by ann: stocktaking"},
		{"undone, and back", "pos", (*shop).undo, "it runs r-000001, for r-000002 is undone: prices"},
		{"undone, and not told yet", "pos", func(s *shop) { s.two(); s.undo() }, "r-000002 is undone, and it is about to be told r-000001"},
		{"pinned", "pos", func(s *shop) { s.seat.Pin = "r-000001" }, "the site is pinned to r-000001"},
		{"suspended", "", func(s *shop) { s.seat.Suspend = true }, "the site is suspended: it keeps what it has"},
		{"nothing was released", "", func(s *shop) { s.w.active = nil }, "there is no release yet"},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := newShop()
			if row.set != nil {
				row.set(s)
			}
			if got := s.w.why(s.question, row.app).Why; got != row.want {
				t.Errorf("%s\nwant %s", got, row.want)
			}
		})
	}
}

// A rollout of an app that the site does not have says nothing about the site.
func TestWhyOfOthersApps(t *testing.T) {
	s := newShop()
	oven := rollingOver([]string{"oven"}, "oven")
	oven.name, oven.wave, oven.changed, oven.status.State, oven.status.Message = "r-000002-oven", map[string]int{}, map[string]bool{"oven": true}, rollout.Halted, "halted in wave 1"
	s.rest.named["oven"] = true
	s.w.active = []*rolling{oven, s.rest}
	s.two()
	s.seat.Apart = map[string]string{"oven": "r-000001"}
	if got := s.w.why(s.question, ""); got.Why != "it runs r-000002" || got.Rollout != "r-000002" {
		t.Errorf("%+v", got)
	}
}

func TestWhyNone(t *testing.T) {
	south, err := labels.Parse("region=south")
	if err != nil {
		t.Fatal(err)
	}
	apps := []*repo.App{{Name: "pos"}, {Name: "screens", Targets: []repo.Target{{Sites: south}}}}
	seat := &sites.Seat{Site: "oslo", Labels: map[string]string{"region": "north"}}
	for _, row := range []struct{ app, want, err, try string }{
		{"pos", "", "", ""},
		{"screens", "it does not get screens: no target of the app chooses the site", "", ""},
		{"psos", "", `there is no such app as "psos"`, "did you mean --app pos?"},
		{"warehouse", "", `there is no such app as "warehouse"`, "see atoll fleet app list"},
	} {
		got, err := whyNone(apps, seat, nil, row.app)
		said := ""
		if err != nil {
			said = err.Error()
		}
		if got != row.want || said != row.err || !strings.Contains(remedy.Of(err), row.try) {
			t.Errorf("%s: %q, %v (%s)", row.app, got, err, remedy.Of(err))
		}
	}
}
