package activation_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
)

type (
	site   = activation.Site
	change = activation.Change
)

// inWindow is a connected site at 03:00, with a window from 02:00 to 04:00 and a freeze on Saturdays.
func inWindow(t *testing.T) site {
	t.Helper()
	c, err := window.New(&wire.Schedule{Windows: []wire.Window{{From: "02:00", To: "04:00"}, {Name: "rush", Freeze: true, Days: []string{"Sat"}}}})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2027, 1, 5, 3, 0, 0, 0, time.UTC)
	return site{Calendar: c, Now: now, ConfirmedAt: now.Add(-time.Hour), Approval: wire.DefaultApproval}
}

func TestDecide(t *testing.T) {
	const day = 24 * time.Hour
	noon := func(s *site) { s.Now = s.Now.Add(9 * time.Hour) }
	hold := &wire.Hold{Reason: "stocktaking"}
	for _, row := range []struct {
		name   string
		set    func(*site, *change)
		reason wire.WaitReason
		text   string
	}{
		{"staged, in the window", func(*site, *change) {}, "", ""},
		{"not staged", func(_ *site, c *change) { c.Staged = false }, wire.WaitStaging, ""},
		{"at noon", func(s *site, _ *change) { noon(s) }, wire.WaitWindow, "waits for 02:00 local on Wed 6 Jan"},
		{"in a freeze", func(s *site, _ *change) { s.Now = s.Now.Add(4 * day) }, wire.WaitFreeze, "freeze rush is in force; waits for 02:00 local on Sun"},
		{"without windows", func(s *site, _ *change) { noon(s); s.Calendar = nil }, "", ""},
		{"unreadable windows", func(s *site, _ *change) { s.Calendar, s.ScheduleError = nil, errors.New("no zone") }, wire.WaitClock, "no zone"},
		{"an undo", func(s *site, c *change) { noon(s); s.Hold, s.Approval, c.Mark = hold, 0, wire.ActivateNow }, "", ""},
		{"an override is staged first", func(_ *site, c *change) { c.Mark, c.Staged = wire.ActivateNow, false }, wire.WaitStaging, ""},
		{"a new site", func(s *site, c *change) { noon(s); c.First, c.Mark = true, wire.ActivateQueued }, "", ""},
		{"a new site on hold", func(s *site, c *change) { s.Hold, c.First = hold, true }, wire.WaitHold, "stocktaking"},
		{"on battery", func(s *site, _ *change) { s.Power = "on battery" }, wire.WaitHold, "on battery"},
		{"a hold that has run out", func(s *site, _ *change) { s.Hold = &wire.Hold{Until: s.Now} }, "", ""},
		{"queued", func(_ *site, c *change) { c.Mark = wire.ActivateQueued }, wire.WaitQueued, ""},
		{"queued and cut off", func(s *site, c *change) { s.Contact, c.Mark = activation.CutOff, wire.ActivateQueued }, "", ""},
		{"withheld and cut off", func(s *site, c *change) { s.Contact, c.Mark = activation.CutOff, wire.ActivateWithheld }, wire.WaitWithheld, ""},
		{"a mark of a newer hub", func(_ *site, c *change) { c.Mark = "later" }, wire.WaitWithheld, ""},
		{"the hub may yet answer", func(s *site, _ *change) { s.Contact = activation.Asking }, wire.WaitQueued, ""},
		{"expired", func(s *site, _ *change) { s.Now = s.Now.Add(7 * day) }, wire.WaitExpired, "expired"},
		{"never confirmed", func(s *site, _ *change) { s.ConfirmedAt = time.Time{} }, wire.WaitExpired, ""},
		{"superseded", func(s *site, _ *change) { s.Superseded = true }, wire.WaitExpired, "newer assignment"},
		{"open by the site's clock alone", func(s *site, _ *change) { s.Skew = 9 * time.Hour }, wire.WaitClock, "540 min behind"},
		{"open by the hub's clock alone", func(s *site, _ *change) { noon(s); s.Skew = -9 * time.Hour }, wire.WaitClock, "540 min ahead of"},
		{"open by both clocks", func(s *site, _ *change) { s.Skew = 20 * time.Minute }, "", ""},
		{"a wrong clock without windows", func(s *site, _ *change) { s.Calendar, s.Now, s.Skew = nil, s.Now.Add(90*day), -90*day }, "", ""},
		{"a clock that went back", func(s *site, _ *change) { s.Now = s.Now.Add(-day) }, wire.WaitClock, "before its last contact"},
	} {
		s, c := inWindow(t), change{Staged: true}
		row.set(&s, &c)
		if d := activation.Decide(s, c); d.Reason != row.reason || !strings.Contains(d.Text, row.text) {
			t.Errorf("%s: %+v", row.name, d)
		}
	}
}

func TestAskingTheHubComesLast(t *testing.T) {
	s, staged := inWindow(t), change{Staged: true}
	s.Contact = activation.Asking
	apps := []activation.App{{Name: "a"}, {Name: "b", Change: staged, DependsOn: []string{"a"}}, {Name: "c", Change: staged}}
	waits := activation.Plan(s, apps, func(string) bool { return true })
	if waits["b"].Reason != wire.WaitDependency || waits["c"].Reason != wire.WaitQueued {
		t.Errorf("%+v", waits)
	}
}

func TestPlan(t *testing.T) {
	type app = activation.App
	staged, now := change{Staged: true}, change{Staged: true, Mark: wire.ActivateNow}
	for _, row := range []struct {
		name    string
		windows bool
		apps    []app
		waits   string
	}{
		{"apps are independent", true, []app{{Name: "a"}, {Name: "b", Change: staged}}, "a"},
		{"a chain of dependencies", false, []app{{Name: "c", Change: staged, DependsOn: []string{"b"}}, {Name: "b", Change: staged, DependsOn: []string{"a"}}, {Name: "a"}}, "a b c"},
		{"together without windows", false, []app{{Name: "a", Change: staged}, {Name: "b", Change: staged, DependsOn: []string{"a", "down"}}}, ""},
		{"one after the other in a window", true, []app{{Name: "a", Change: staged}, {Name: "b", Change: staged, DependsOn: []string{"a"}}}, "b"},
		{"a dependency that is down", true, []app{{Name: "b", Change: staged, DependsOn: []string{"down"}}}, "b"},
		{"an undo waits for no ordinary release", true, []app{{Name: "a"}, {Name: "b", Change: now, DependsOn: []string{"a"}}}, "a"},
		{"a removal waits for a new app", false, []app{{Name: "a", New: true}, {Name: "b", Change: staged, Removal: true}}, "a b"},
		{"a removal waits for its user", false, []app{{Name: "a", RunningDependsOn: []string{"b"}}, {Name: "b", Change: staged, Removal: true}}, "a b"},
		{"a removal waits for no other app", false, []app{{Name: "a"}, {Name: "b", Change: staged, Removal: true}}, "a"},
	} {
		s := inWindow(t)
		if !row.windows {
			s.Calendar = nil
		}
		waits := activation.Plan(s, row.apps, func(name string) bool { return name != "down" })
		if got := strings.Join(slices.Sorted(maps.Keys(waits)), " "); got != row.waits {
			t.Errorf("%s: %q wait, want %q", row.name, got, row.waits)
		}
	}
}
