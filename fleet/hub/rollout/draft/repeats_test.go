package draft_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
)

// Each row is a story: APP=VERSION,... pushes, and VERB:APP steers the app's rollout. Every fourth version is broken, and
// the fleet starts at 5. want is the state of each app's rollout in the end.
func TestStoppedContent(t *testing.T) {
	for name, row := range map[string]struct{ story, want string }{
		"a halt stops the apps that came together": {"menu=8,board=6 pos=6", "menu:Halted board:Halted"},
		"a fix lets the others go on":              {"menu=8,board=6 menu=9", "menu:Done board:Done"},
		"the other app changes":                    {"menu=8,board=6 board=7", "menu:Halted board:Done"},
		"both have failed, and one is fixed":       {"menu=8,board=8 menu=9", "menu:Done board:Halted"},
		"a user's hold outlasts the fix":           {"menu=8,board=6 hold:menu menu=9", "menu:Done board:Halted"},
		"the bad version returns after its fix":    {"menu=8,board=6 menu=9 menu=8", "menu:Held board:Done"},
		"the innocent version returns":             {"menu=8,board=6 board=7 board=6", "menu:Halted board:Done"},
		"an undone version returns":                {"menu=6 undo:menu menu=7 menu=6", "menu:Undone"},
		"and was resumed since":                    {"menu=6 undo:menu menu=7 menu=6 resume:menu menu=9 menu=6", "menu:Done"},
		"what an undo returned to":                 {"menu=6 menu=5 first:menu menu=7 menu=5", "menu:Done"},
		"a revert of the stopped version":          {"menu=8 menu=5", "menu:Done"},
		"its rollout was undone without the app":   {"menu=6,board=6 menu=7 undo:board menu=6", "menu:Done board:Undone"},
		"other values for a few sites":             {"pos=6 hold:pos south=1", "pos:Held"},
		"held values are corrected":                {"south=1 hold:pos south=2", "pos:AwaitingApproval"},
		"held values return":                       {"south=1 hold:pos south=2 south=1", "pos:Held"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newChain(t, 1, map[string]int{}, false)
			c.tell(row.story)
			for want := range strings.FieldsSeq(row.want) {
				app, state, _ := strings.Cut(want, ":")
				if got := c.currentRollout(app).Status.State; string(got) != state {
					c.fail("%s is %s, want %s", app, got, state)
				}
			}
		})
	}
}

func TestQueuedChanges(t *testing.T) {
	for name, row := range map[string]struct {
		story   string
		current string
	}{
		"it waits":                          {"pos=6 pos=7", "r-000002-pos"},
		"only the newest starts":            {"pos=6 pos=7 pos=9 promote:pos", "r-000004-pos"},
		"a fix does not wait":               {"pos=8 pos=9", "r-000003-pos"},
		"nor does a revert":                 {"pos=6 pos=5", "r-000003-pos"},
		"a hold lets it start":              {"pos=6 pos=7 hold:pos", "r-000003-pos"},
		"but not with the very same bundle": {"pos=6 south=1 hold:pos", "r-000002-pos"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newChain(t, 1, map[string]int{}, false)
			c.head.queue = true
			c.tell(row.story)
			if got := c.currentRollout("pos").Name; got != row.current {
				c.fail("%s has pos, want %s", got, row.current)
			}
		})
	}
}

func (c *chain) tell(story string) {
	for step := range strings.FieldsSeq(story) {
		switch verb, app, _ := strings.Cut(step, ":"); verb {
		case "hold":
			c.steer(c.currentRollout(app).Name, "ann", verb, func(spec *api.RolloutSpec) { spec.Hold = true })
		case "undo":
			c.steerRollout(c.currentRollout(app), 3)
		case "first":
			c.steer(c.currentRollout(app).Name, "ann", "undo", func(spec *api.RolloutSpec) { spec.Undo = "r-000001" })
		case "resume":
			c.resume(c.currentRollout(app))
		case "promote":
			c.promote(c.currentRollout(app))
		default:
			for change := range strings.SplitSeq(step, ",") {
				app, text, _ := strings.Cut(change, "=")
				n, err := strconv.Atoi(text)
				c.must(err)
				if app == "south" {
					c.head.southValue = n
				} else {
					c.head.versions[app] = n
				}
			}
			c.newAttempt(step)
		}
		for range 8 {
			c.settle()
			c.pass(2 * time.Minute)
		}
	}
}
