package hub_test

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

// command runs `atoll fleet` as the clone's user.
func (c *clone) command(line string) string {
	c.t.Helper()
	var p person
	p.token.Token = c.token()
	return fleetCommand(c.t, &p, line)
}

// rollOut pushes an app of team a or b, waits until its rollout is done, and returns the release.
func (f *teamFleet) rollOut(suffix, app, text string) string {
	f.t.Helper()
	c := map[string]*clone{"a": f.a, "b": f.b}[suffix]
	c.commit(text, f.app(app, suffix, text))
	release := c.release()
	awaitRollout(f.t, release+"-"+app, api.RolloutDone)
	return release
}

// addShop adds a site whose reports the test amends.
func (f *teamFleet) addShop(amend func(*wire.Desired, *wire.Report)) *shop {
	s := joinShop(f.t, f.name+"-shop", f.name)
	patchSite(f.t, s.id.Site, `{"metadata":{"labels":{"wave":"`+f.name+`"}}}`)
	s.runs("till", "till-1")
	s.report(func() { s.amend = amend })
	return s
}

// report changes the shop, and returns once the hub has a report of that.
func (s *shop) report(change func()) {
	s.t.Helper()
	s.mu.Lock()
	change()
	s.mu.Unlock()
	checktest.NoError(s.t, s.sync(s.t.Context()))
}

func awaitOutput(t *testing.T, c *clone, line, pattern string) (out string) {
	t.Helper()
	eventually(t, line+": "+pattern, func() string {
		out = c.command(line)
		if !regexp.MustCompile(pattern).MatchString(out) {
			return "\n" + out
		}
		return ""
	})
	return out
}

func TestATeamsUndoKeepsToFreezesAndHolds(t *testing.T) {
	slowtest.Skip(t)
	f := newTeamFleet(t, "frozen")
	defer f.dissolve()
	var hold *wire.Hold
	s := f.addShop(func(_ *wire.Desired, r *wire.Report) { r.Hold = hold })
	first := f.rollOut("a", "points", "points-1")
	f.rollOut("a", "points", "points-2")
	undo := "rollout undo --reason test " + f.rollOut("a", "points", "points-3") + "-points"

	s.report(func() { hold = &wire.Hold{Reason: "stocktaking"} })
	expectPatterns(t, f.a.command(undo+" --to "+first), "a hold or a closed window applies to 1 site,")
	s.report(func() { hold = nil })
	checktest.NoError(t, createWindow(t, "frozen", "{kind: Freeze}"))
	thaw := func() error {
		return shared.objects.Resource(windowsResource).Delete(context.Background(), "frozen", metav1.DeleteOptions{})
	}
	defer func() { _ = thaw() }() // gone already, unless the test has failed
	expectPatterns(t, f.a.command(undo+" --to "+first), "applies to 4 sites,")
	expectPatterns(t, f.a.command(undo), "all sites roll back")
	f.await("points", "points-2", 3)
	expectPatterns(t, f.a.command(undo+" --to "+first), "applies to 4 sites,")

	checktest.NoError(t, thaw())
	expectPatterns(t, f.a.command(undo+" --to "+first), "all sites roll back to "+first)
	f.await("points", "points-1", 3)
}

func TestDiffLeavesOutTheTeamsApps(t *testing.T) {
	slowtest.Skip(t)
	f := newTeamFleet(t, "diffs")
	defer f.dissolve()
	f.rollOut("a", "points", "points-1")
	release := f.rollOut("b", "signs", "signs-1")
	diff := func(flags string) string { return f.platform.command("diff " + flags + " " + f.platform.dir) }
	expectPatterns(t, diff(""), "^no differences\nvalues and targets are compared only with --site\n$")
	expectPatterns(t, diff("--site diffs-00000"), "^no differences\n$")
	expectPatterns(t, diff("--app points"), "in the repository of team diffs-a")
	expectPatterns(t, f.platform.command("diff "+release), `\+ +text: signs-1`)
	for _, withoutB := range []string{strings.Split(f.fleetFile(""), "  diffs-b")[0], f.fleetFile(", sites: region=nowhere")} {
		f.platform.write(map[string]string{"fleet.yaml": withoutB})
		if out := diff(""); !strings.Contains(out, "-  text: signs-1") || strings.Contains(out, "points-1") {
			t.Errorf("team b loses its sites:\n%s", out)
		}
	}
	f.platform.git("checkout", ".")
}

func TestHistoryNamesTheReleaseAndUserOfEachApp(t *testing.T) {
	f := newTeamFleet(t, "blame")
	defer f.dissolve()
	var journal timeline.Snapshot
	var unsent []wire.Event
	var late, rollBack bool
	s := f.addShop(func(d *wire.Desired, r *wire.Report) {
		apps := slices.Clone(r.Apps)
		if i := slices.IndexFunc(apps, func(a wire.AppStatus) bool { return a.Name == "points" }); rollBack {
			apps[i].State = wire.StateRolledBack
		}
		unsent, r.History = append(unsent, journal.SeeApps(apps, d, d, time.Now())...), &wire.History{}
		if !late {
			r.History.Events, unsent = unsent, nil
		}
	})
	history := func(pattern string) string {
		t.Helper()
		return awaitOutput(t, f.platform, "site history blame-shop", pattern)
	}
	f.a.commit("points", f.app("points", "a", "points-1"))
	f.b.commit("signs", f.app("signs", "b", "signs-0"))
	first, overlapping := func() (string, string) {
		s.mu.Lock() // the shop does not answer, so the first rollout outlasts the second push
		defer s.mu.Unlock()
		return f.a.release(), f.b.release()
	}()
	history(`release +blame-a-dev +` + first + `: updated points\n`)
	history(`release +blame-b-dev +` + overlapping + `: updated signs\n`)
	awaitRollout(t, first+"-points", api.RolloutDone)

	// Events arrive after later pushes of both teams.
	s.report(func() { late = true })
	second, third, signs := f.rollOut("a", "points", "points-2"), f.rollOut("a", "points", "points-3"), f.rollOut("b", "signs", "signs-1")
	s.report(func() { late, rollBack = false, true })
	history(`(?s)blame-a-dev +` + second + `: updated points\n.*blame-a-dev +` + third + `: updated points\n.*blame-b-dev +` + signs +
		`: updated signs\n.*rollback +blame-a-dev +` + third + `: points: rolled back`)
	s.report(func() { rollBack = false })

	// A site of 0.4 names one release for all apps.
	s.report(func() {
		unsent = []wire.Event{{Time: time.Now(), Kind: timeline.Release, Subject: signs, Text: signs + ": updated points, team-blame-a, team-blame-b"}}
	})
	history(`(?s)is tried again.*blame-platform +r-\d+: updated team-blame-a, team-blame-b\n`)
	history(`(?s)is tried again.*blame-a-dev +` + third + `: updated points\n`)

	fourth := f.rollOut("a", "points", "points-4")
	expectPatterns(t, f.platform.command("rollout undo --reason test --to "+first+" "+fourth+"-points"), "roll back")
	history(`release +blame-platform +` + fourth + `-points: undo to ` + first + `: updated points\n`)

	f.b.commit("no signs", map[string]string{"signs/app.yaml": "", "signs/config.yaml": "", "README.md": "empty"})
	out := history(`release +blame-b-dev +` + f.b.release() + `: removed signs\n`)
	if regexp.MustCompile(`blame-b-dev.*(points|till|team-)|blame-a-dev.*(signs|till|team-)`).MatchString(out) {
		t.Errorf("a team is named for another owner's app:\n%s", out)
	}
}
