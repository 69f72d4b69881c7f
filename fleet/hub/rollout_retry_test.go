package hub_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/slowtest"
)

// rollsBackUntil makes a site roll an app back until the site has got a number of requests to retry.
func (s *shop) rollsBackUntil(app string, retries int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := map[int64]bool{0: true}
	s.amend = func(d *wire.Desired, r *wire.Report) {
		seen[d.Retries[app]] = true
		for i := range r.Apps {
			if r.Apps[i].Name == app && len(seen) <= retries {
				r.Apps[i].State, r.Apps[i].Text = wire.StateRolledBack, "rolled back: the provider is down"
			}
		}
	}
}

func TestATeamRetriesItsRollout(t *testing.T) {
	slowtest.Skip(t)
	f := openAccessFleet(t)
	defer f.removeTeams()
	lea, vic := teamMember(t, "retry-lea", "operator", "", "loyalty"), teamMember(t, "retry-vic", "viewer", "", "loyalty")
	expectPatterns(t, fleetCommand(t, lea, "rollout retry "+f.first+"-points"), "no site has rolled this release back")
	f.platform.commit("waves", map[string]string{"fleet.yaml": twoTeams + "strategy: {waves: [{count: 1}], halt: {failures: 1}}\n"})
	awaitRollout(t, f.platform.release(), api.RolloutDone)
	f.shop.rollsBackUntil("points", 2)
	f.own.commit("next", map[string]string{"points/a.yaml": teamMap("points", "2")})
	name := f.own.release() + "-points"
	halted, retry := awaitRollout(t, name, api.RolloutHalted), "rollout retry "+name

	expectPatterns(t, fleetCommand(t, lea, "rollout show "+name), "atoll fleet "+retry)
	expectPatterns(t, fleetCommand(t, vic, retry), "forbidden")
	for _, site := range []string{otherSite, "nowhere"} {
		expectPatterns(t, fleetCommand(t, lea, retry+" --site "+site), "is not assigned the apps")
	}
	expectPatterns(t, fleetCommand(t, lea, retry+" --reason back --site "+ownSite), ownSite+" will try", "stays halted")
	lea.await("/ui/api/board", "retry: 1 failed again")
	lea.await("/ui/api/board", `"steps":["retry","undo"]`)
	code, body, _ := lea.ask(http.MethodPost, "/ui/api/rollouts/"+name, map[string]string{"step": "retry", "reason": "really back"}, lea.own()...)
	if code != http.StatusNoContent {
		t.Fatalf("retry in the dashboard: %d %s", code, body)
	}
	lea.await("/ui/api/board", "waits to be resumed; retry: 1 healthy")
	if r := getRollout(t, name); r.Status.State != api.RolloutHalted || r.Status.By != "" || r.Spec.Reason != halted.Spec.Reason {
		t.Errorf("the halt is no longer the hub's: %+v", r)
	}
	signIn(t, "retry-auditor", "cluster-admin").await("/ui/api/audit", `"retry":"`+ownSite)

	steer(t, name, map[string]any{"hold": false, "reason": "sells"})
	awaitRollout(t, name, api.RolloutDone)
	steer(t, name, map[string]any{"hold": true, "reason": "stocktaking"})
	expectPatterns(t, fleetCommand(t, lea, retry), "ask the platform team")
	expectPatterns(t, fleetCommand(t, signIn(t, "retry-admin", "cluster-admin"), retry), "resume it before a retry")
	eventually(t, "the hold ends the request", func() string {
		if d, err := f.shop.now(); err != nil || len(d.Retries) > 0 {
			return fmt.Sprint(d.Retries, err)
		}
		return ""
	})
	steer(t, name, map[string]any{"hold": false})
}

// A site of 0.5 may roll an undo back. The team's undo also shows whose release names its app's version.
func TestARepeatedUndoRepairsASite(t *testing.T) {
	slowtest.Skip(t)
	f := openAccessFleet(t)
	defer f.removeTeams()
	admin := signIn(t, "undo-admin", "cluster-admin")
	f.own.commit("good", map[string]string{"points/a.yaml": teamMap("points", "2")})
	good := f.own.release()
	awaitRollout(t, good+"-points", api.RolloutDone)
	f.platform.commit("waves", map[string]string{"fleet.yaml": twoTeams + "strategy: {waves: [{count: 1}]}\n"})
	platforms := f.platform.release()
	awaitRollout(t, platforms, api.RolloutDone)
	// The hub is shared, and stops this content in every later test.
	f.own.commit("wrong", map[string]string{"points/a.yaml": teamMap("points", "undone")})
	name := f.own.release() + "-points"
	awaitRollout(t, name, api.RolloutDone)

	f.shop.rollsBackUntil("points", 1)
	undo := "rollout undo " + name + " --reason prices"
	expectPatterns(t, fleetCommand(t, admin, undo), "all sites roll back; points returns to its version of "+good)
	admin.await("/ui/api/board", "1 site rolled the undo back")
	admin.await("/ui/api/alerts", "the undo of rollout "+name+" is incomplete")
	expectPatterns(t, whyOf(t, ownSite, "points").Why, "may run the undone content: repeat the undo")

	expectPatterns(t, fleetCommand(t, admin, undo), ownSite+" will try the undo again")
	eventually(t, "the site is repaired", func() string {
		why := whyOf(t, ownSite, "points").Why
		if !strings.HasPrefix(why, "it runs "+good+" (commit ") {
			return why
		}
		return ""
	})
}
