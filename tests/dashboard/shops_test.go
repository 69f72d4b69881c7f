package dashboard_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/dashboard/browser"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const twoTeams = `fleet: 1
teams:
  loyalty: {namespaces: [loyalty], hosts: [points.test]}
  signs: {namespaces: [signs], hosts: [board.test]}
`

const canaryFirst = "strategy: {waves: [{name: canary, sites: ring=canary}], halt: {failures: 1}}\n"

// threeChanges names the rollouts of loyalty's points, signs' board and the platform's till.
type threeChanges struct{ baking, halted, undone string }

// Two real shops, a platform and two teams: one app bakes, one is halted, and a third is released and undone. Each
// change keeps its rollout through the other pushes.
func TestIndependentRollouts(t *testing.T) {
	tier.Soak(t, 8*time.Minute, tier.Browser)
	if _, err := browser.Find(); err != nil {
		t.Skip(err)
	}
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 2, RestartAfter: time.Second})
	ctx, cancel := lab.Within(10*time.Minute, "a hub and two shops")
	defer cancel()
	at, err := l.StartHub(ctx)
	if err != nil {
		t.Fatal(err)
	}
	h := hubIn(t, at.Dir, at.URL)
	platform := owner{hub: h, dir: t.TempDir(), token: h.editor("ann"), namespace: "default"}
	platform.push("Two teams", map[string]string{"fleet.yaml": twoTeams})
	platform.release("till", "1", "")
	platform.release("menu", "1", "")
	loyalty, signs := h.newTeam("loyalty"), h.newTeam("signs")
	loyalty.release("points", "1", "")
	signs.release("board", "1", "")
	platform.push("Release in waves", map[string]string{"fleet.yaml": twoTeams + canaryFirst})
	oslo, bergen := h.addShop(l.Site(1), "oslo", "ring=canary"), h.addShop(l.Site(2), "bergen", "ring=rest")
	err = l.Up(ctx)
	if err != nil {
		t.Fatal(err)
	}
	oslo.serves("till-1", "menu-1", "points-1", "board-1")
	bergen.serves("till-1", "menu-1", "points-1", "board-1")
	h.awaitSettled()

	t.Log("Loyalty's change bakes at the canary, and that of signs halts there.")
	var c threeChanges
	c.baking = loyalty.release("points", "2", "strategy: {extraBake: 2h}\n")
	c.halted = signs.release("board", brokenVersion, "strategy: {progressDeadline: 30s}\n")
	h.awaitState(c.baking, api.RolloutBaking)
	h.awaitState(c.halted, api.RolloutHalted)
	h.awaitHaltAlerts(1)
	before := c.evidence(h)

	t.Log("The platform releases two apps past both, and each team pushes a commit that changes no app.")
	c.undone = platform.release("till", "2", "")
	notes := map[string]string{"README.md": "Notes\n"}
	wantAbsent(t, signs.push("Add notes", notes), "Rollout r-")
	menu := platform.release("menu", "2", "")
	wantAbsent(t, loyalty.push("Add notes", notes), "Rollout r-")
	h.awaitState(c.undone, api.RolloutDone)
	h.awaitState(menu, api.RolloutDone)
	oslo.serves("till-2", "menu-2", "points-2", "board-1")
	bergen.serves("till-2", "menu-2", "points-1", "board-1")

	t.Log("Three pushes later, the undo of the till takes back nothing else.")
	p := open(t, h.url, 1440, 1300)
	p.signIn(platform.token)
	p.visit("/ui/rollouts/"+c.undone, says("h1", "till: version 2"))
	p.press("undo", "receipts are wrong")
	p.state("undone")
	oslo.serves("till-1", "menu-2", "points-2", "board-1")
	bergen.serves("till-1", "menu-2", "points-1", "board-1")
	wantAbsent(t, platform.push("Add notes", notes), "Rollout r-")
	h.awaitSettled()
	if after := c.evidence(h); after != before {
		t.Errorf("the other changes have turned\n%s\ninto\n%s", before, after)
	}
	c.checkCLI(h)
	c.checkPages(p)

	t.Log("The promotion sends only the points to the second shop.")
	h.atoll("fleet", "rollout", "promote", "--reason", "the canary counts points", c.baking)
	bergen.serves("till-1", "menu-2", "points-2", "board-1")
	oslo.wantGenerations("board=3 menu=2 points=2 till=3")
	bergen.wantGenerations("board=1 menu=2 points=2 till=3")

	t.Log("The fix of the board replaces the halted rollout, and ends its alert.")
	fix := signs.release("board", "2", "")
	h.awaitState(c.halted, api.RolloutSuperseded)
	p.visit("/ui/rollouts/"+c.halted, says("main", "now belongs to "+fix))
	p.shot("shops-superseded")
	oslo.serves("till-1", "menu-2", "points-2", "board-2")
	bergen.serves("till-1", "menu-2", "points-2", "board-2")
	h.awaitHaltAlerts(0)
}

// awaitSettled waits until both shops have reported the end of their changes. Only the board may have failed.
func (h *realHub) awaitSettled() {
	h.t.Helper()
	h.eventually(3*time.Minute, "the shops' reports", func() error {
		out, err := h.try("fleet", "status")
		if err != nil || !settledApps.MatchString(out) {
			return fmt.Errorf("%s\n%w", out, err)
		}
		return nil
	})
}

var settledApps = regexp.MustCompile(`(?s)board +2 +\d +0.*menu +2 +2.*points +2 +2.*till +2 +2`)

type alert struct{ ID, Type, Since string }

func (h *realHub) awaitHaltAlerts(count int) (halts []alert) {
	h.t.Helper()
	h.eventually(2*time.Minute, fmt.Sprint(count, " alerts of halted rollouts"), func() error {
		var list struct{ Alerts []alert }
		err := json.Unmarshal([]byte(h.atoll("fleet", "alerts", "-o", "json")), &list)
		halts = slices.DeleteFunc(list.Alerts, func(a alert) bool { return a.Type != "RolloutHalted" })
		if err != nil || len(halts) != count {
			return fmt.Errorf("%v, %w", halts, err)
		}
		return nil
	})
	return halts
}

// evidence is what no other change may alter. An alert that ended and fired again would have another ID.
func (c threeChanges) evidence(h *realHub) string {
	h.t.Helper()
	const fields = "{.metadata.uid} {.status.state} {.status.failures} {.status.waves[0].startedAt} {.status.waves[0].bakeUntil}; "
	return fmt.Sprint(h.atoll("kubectl", "get", "rollouts", c.baking, c.halted, "-o", "jsonpath={range .items[*]}"+fields+"{end}"), h.awaitHaltAlerts(1))
}

func (c threeChanges) checkCLI(h *realHub) {
	h.prints("status", c.baking+": Baking", c.halted+": Halted", c.undone+": Undone")
	wantAbsent(h.t, h.prints("rollout list", c.baking+` .*Baking +1/2 +2 +1 +0`, c.halted+` .*Halted +1/2 +2 +0 +1`, c.undone+` .*Undone`), "Superseded", "Held")
	h.prints("rollout show "+c.baking, "points of team loyalty", `canary .*bakes until`)
	h.prints("rollout show "+c.halted, "board of team signs", "Halted in wave canary", "board failed at 1 site", `oslo \(rolled back\)`)
	h.prints("rollout show "+c.undone, "till\nUndone", `receipts are wrong \(ann\)`)
	h.prints("alerts", "RolloutHalted", c.halted)
	h.prints("why oslo", "board: rolled back", c.undone+" is undone")
	h.prints("why bergen", "halted in wave canary", `points.*canary.* bak`, c.undone+" is undone")
	h.prints("why bergen --app board", "halted in wave canary")
	h.prints("why bergen --app till", c.undone+" is undone: receipts are wrong")

	points, board := strings.TrimSuffix(c.baking, "-points"), strings.TrimSuffix(c.halted, "-board")
	till := `(?s)ann +` + c.undone + `: updated till\n.*ann +` + c.undone + `: undo to r-\d+: updated till`
	h.prints("site history oslo", till, `loyalty-dev +`+points+`: updated points\n`, `rollback +signs-dev +`+board+`: board: rolled back`)
	wantAbsent(h.t, h.prints("site history bergen", till), points+": ", board+": ", "rollback")
}

func (c threeChanges) checkPages(p *page) {
	const diff = `[aria-label="What it changes"]`
	for _, want := range []struct{ rollout, state, app, version string }{
		{c.baking, "baking", "points", "2"}, {c.undone, "undone", "till", "2"}, {c.halted, "halted", "board", brokenVersion},
	} {
		row, title := fmt.Sprintf("tr[data-key=%q]", want.rollout), want.app+": version "+want.version
		p.visit("/ui/rollouts", says(row, title)+" && "+says(row+" .status", want.state))
		p.click(row + " a")
		p.state(want.state)
		p.await(says("h1", title) + " && " + says(diff, "value: "+want.app+"-"+want.version))
		wantAbsent(p.t, p.text(diff), "README.md", "menu")
		p.shot("shops-" + want.state)
	}
	p.await(says(haltPanel, "1 failure, the limit is 1") + " && " + says("[aria-label=Failures]", "oslo") + " && " + says("[aria-label=Commit]", "signs-dev"))
	p.await(`!document.querySelector("[data-step=resume].main")`)
	p.visit("/ui/rollouts", says("tbody", c.halted))
	p.shot("shops-rollouts")
	p.visit("/ui/alerts", says("main", c.halted))
	p.shot("shops-alerts")
	p.visit("/ui/sites/bergen", says(".trade", "halted in wave canary"))
	p.shot("shops-site")
	p.visit("/ui/", says(".news", "has halted"))
	p.shot("shops-overview")
}
