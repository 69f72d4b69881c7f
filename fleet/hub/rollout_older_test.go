package hub_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/slowtest"
)

func TestHoldingAnOlderRolloutWithdrawsItsApproval(t *testing.T) {
	slowtest.Skip(t)
	f := newBusyFleet(t, "older", "{}")
	defer f.close()
	first := awaitRollout(t, f.push("a", "2"), api.RolloutDone).Name
	second := awaitRollout(t, f.push("a", "3"), api.RolloutDone).Name
	f.strategy = oneCanary
	awaitRollout(t, f.push("a", "4"), api.RolloutAwaitingApproval)
	newest := awaitRollout(t, f.push("a", "5"), api.RolloutAwaitingApproval).Name
	awaitTarget := func(want string) {
		t.Helper()
		eventually(t, "the target of an undo", func() string {
			if got := getRollout(t, newest).Status.UndoTarget; got != want {
				return fmt.Sprintf("is %s, want %s", got, want)
			}
			return ""
		})
	}
	awaitTarget(second)
	if said := warningsOf(t, second, hubapi.Steering{Hold: new(true), Reason: "bad"}); strings.Contains(said, "stays approved") {
		t.Errorf("the hub warns: %s", said)
	}
	awaitTarget(first)
	late := joinShop(t, "older-late", "older")
	patchSite(t, "older-late", `{"metadata":{"labels":{"wave":"older"}}}`)
	eventually(t, "a new site gets the version before the held one", func() string {
		d, err := late.now()
		if slices.ContainsFunc(d.Apps, func(a wire.App) bool { return a.Name == "older-a" && a.Variables["v"] == "2" }) {
			return ""
		}
		return fmt.Sprintf("%+v, %v", d.Apps, err)
	})

	t.Log("an undo vouches for its target")
	undoByDefault(t, newest)
	awaitRollout(t, f.push("a", "6"), api.RolloutAwaitingApproval)
	said := warningsOf(t, first, hubapi.Steering{Hold: new(true), Reason: "bad too"})
	if !strings.Contains(said, first+" stays approved for older-a") {
		t.Errorf("the hub warns: %s", said)
	}
}
