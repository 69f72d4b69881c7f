package hub_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/slowtest"
)

// What is undone may be values of variables alone, with which no bundle changes. They do not come back with somebody else's push.
func TestUndoneValuesStayUndone(t *testing.T) {
	slowtest.Skip(t)
	shops := []*shop{joinShop(t, "desk-a", "desk"), joinShop(t, "desk-b", "desk")}
	c := fleetClone(t, "della")
	group := func(value string) map[string]string {
		return map[string]string{"fleet.yaml": fmt.Sprintf("fleet: 1\ngroups: {desks: {sites: desk=yes, variables: {desk.count: %q}}}\n", value)}
	}
	defer func() {
		c.commit("no groups", map[string]string{"fleet.yaml": "fleet: 1\n"})
		awaitRollout(t, c.release(), api.RolloutDone)
	}()
	// told waits until all shops were told a value, and have it.
	told := func(value string) {
		t.Helper()
		for _, s := range shops {
			eventually(t, s.id.Site+" has "+value, func() string {
				d, err := s.now()
				for _, a := range d.Apps {
					if a.Name == "desk" && a.Variables["count"] == value {
						return ""
					}
				}
				return fmt.Sprintf("%+v, %v", d, err)
			})
		}
	}
	files := group("one")
	files["desk/app.yaml"] = "targets: [{sites: desk=yes}]\nvariables:\n  count: {type: string, default: none}\n"
	files["desk/m.yaml"] = keptMap("desk", "'${count}'")
	c.commit("one", files)
	first := c.release()
	told("one")

	c.commit("two", group("two"))
	out := c.git("push", "hub", "main")
	second := between(out, "Release ", "\n")
	if !strings.Contains(strings.Join(strings.Fields(out), " "), "desk values 2") {
		t.Errorf("the plan does not say who gets other values:\n%s", out)
	}
	told("two")
	steer(t, second, map[string]any{"undo": first, "reason": "queues"})
	told("one")

	c.commit("words", map[string]string{"README.md": "words about desks"})
	third := c.release()
	awaitRollout(t, second, api.RolloutUndone)
	awaitRollout(t, third, api.RolloutDone)
	for _, s := range shops {
		eventually(t, s.id.Site+" is at "+third, func() string {
			if w := whyOf(t, s.id.Site, ""); w.Desired != third {
				return fmt.Sprintf("%+v", w)
			}
			return ""
		})
	}
	told("one")

	c.commit("three", group("three"))
	awaitRollout(t, c.release(), api.RolloutDone)
	told("three")
}

// A new bundle was halted for the values that came with it. Who corrects those has pushed a fix: it is tried, and what shops said before is not held against it.
func TestAFixOfValues(t *testing.T) {
	const count = 6
	simulate(t, "scale", count)
	c := fleetClone(t, "sven")
	files := func(text, unit string) map[string]string {
		return map[string]string{
			"fleet.yaml":     fmt.Sprintf("fleet: 1\ngroups: {scales: {sites: wave=scale, variables: {scale.unit: %s}}}\n", unit),
			"scale/app.yaml": "targets: [{sites: wave=scale}]\nvariables:\n  unit: {type: string, default: kg}\nstrategy: {waves: [{name: canary, count: 2}], halt: {failures: 1}}\n",
			"scale/m.yaml":   keptMap("scale", "'"+text+" ${unit}'"),
		}
	}
	defer func() {
		c.commit("no groups", map[string]string{"fleet.yaml": "fleet: 1\n"})
		awaitRollout(t, c.release()+"-scale", api.RolloutDone)
	}()
	c.commit("one", files("one", "kg"))
	awaitRollout(t, c.release()+"-scale", api.RolloutDone)
	c.commit("two", files("two", "broken-on-purpose"))
	halted := awaitRollout(t, c.release()+"-scale", api.RolloutHalted)
	c.commit("words", map[string]string{"README.md": "words about scales"})
	awaitRollout(t, c.release(), api.RolloutDone)
	awaitRollout(t, halted.Name, api.RolloutHalted)
	c.commit("fix", files("two", "g"))
	if r := awaitRollout(t, c.release()+"-scale", api.RolloutDone); r.Status.Totals.Healthy != count {
		t.Errorf("%+v", r.Status)
	}
}
