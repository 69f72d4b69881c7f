package hub_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/blame"
	"github.com/atollhq/atoll/internal/checktest"
)

func (s *shop) awaitAppNames(want string) (d wire.Desired) {
	s.t.Helper()
	eventually(s.t, s.id.Site+" is assigned "+want, func() string {
		var names []string
		var err error
		d, err = s.now()
		for _, a := range d.Apps {
			names = append(names, a.Name)
		}
		if fmt.Sprint(names) != want {
			return fmt.Sprint(names, err)
		}
		return ""
	})
	return d
}

// One push changes an app, adds one and removes one, and the canary rolls all three back.
func TestACorrectionLeavesTheOtherAppsStoppedAtTheCanary(t *testing.T) {
	const targets = "targets: [{sites: first=yes}, {sites: second=yes}]\n"
	c := fleetClone(t, "paula")
	canary, follower := joinShop(t, "pair-canary", "first"), joinShop(t, "pair-follower", "second")
	c.commit("open", map[string]string{
		"fleet.yaml":    "fleet: 1\nstrategy: {waves: [{sites: first=yes, approval: true}], halt: {failures: 1}}\n",
		"till/app.yaml": targets, "till/m.yaml": keptMap("till", "one"), "route/app.yaml": targets, "route/m.yaml": keptMap("route", "one"),
	})
	approve := func(name string) {
		t.Helper()
		awaitRollout(t, name, api.RolloutAwaitingApproval)
		steer(t, name, map[string]any{"promote": 1, "reason": "sells"})
		awaitRollout(t, name, api.RolloutDone)
	}
	good := c.release()
	approve(good)
	before := canary.awaitAppNames("[route till]")

	c.git("rm", "-qr", "route")
	c.commit("close", map[string]string{"till/m.yaml": keptMap("till", "two"), "policy/app.yaml": targets, "policy/m.yaml": keptMap("policy", "one")})
	bad := c.release()
	awaitRollout(t, bad, api.RolloutAwaitingApproval)
	after := canary.awaitAppNames("[policy till]")
	const text = "rolled back: " + blame.FailurePrefix + "check sale fails"
	report := wire.Report{Epoch: 1, Generation: after.Generation, All: true, Apps: []wire.AppStatus{
		{Name: "policy", Wanted: after.Apps[0].Bundle, State: wire.StateRolledBack, Text: text},
		{Name: "route", Bundle: before.Apps[0].Bundle, State: wire.StateRolledBack, Text: text},
		{Name: "till", Bundle: before.Apps[1].Bundle, Wanted: after.Apps[1].Bundle, State: wire.StateRolledBack, Text: text},
	}}
	checktest.NoError(t, canary.ask(t.Context(), http.MethodPost, wire.PathReport, report, &wire.Received{}))
	awaitRollout(t, bad, api.RolloutHalted)

	c.commit("correct", map[string]string{"till/m.yaml": keptMap("till", "three")})
	out := c.git("push", "hub", "main")
	expectPatterns(t, out, "policy, route stay at "+good, "halted by the hub in "+bad)
	fix := between(out, "Release ", "\n")
	canary.awaitAppNames("[route till]")
	approve(fix)
	expectPatterns(t, whyOf(t, "pair-canary", "").Why, bad+" is halted")

	steer(t, bad, map[string]any{"hold": false, "reason": "the till was at fault"})
	canary.awaitAppNames("[policy till]")
	follower.awaitAppNames("[route till]")
	approve(bad)
	follower.awaitAppNames("[policy till]")

	c.commit("leave no waves to the next test", map[string]string{"fleet.yaml": "fleet: 1\n"})
	awaitRollout(t, c.release(), api.RolloutDone)
}
