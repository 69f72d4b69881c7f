package agent_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// untilWindow takes a clock into the middle of laterWindow.
const untilWindow = 4 * time.Hour

// laterWindow opens every day, three hours after the present time of day, for two hours.
func laterWindow() *wire.Schedule {
	at := func(d time.Duration) string { return time.Now().UTC().Add(9*time.Hour + d).Format("15:04") }
	return &wire.Schedule{TimeZone: "Asia/Tokyo", Windows: []wire.Window{{Name: "night", From: at(3 * time.Hour), To: at(5 * time.Hour)}}}
}

// setClocks puts the clocks of hub and site ahead together.
func (s *shop) setClocks(ahead time.Duration) {
	s.hub.SetClock(ahead)
	s.clock.Store(int64(ahead))
}

func (s *shop) awaitWait(app string, reason wire.WaitReason) (st wire.AppStatus) {
	s.t.Helper()
	s.eventually(fmt.Sprintf("%s waits for %s", app, reason), func() bool {
		st, _ = s.hub.State(s.name, app)
		return st.Wait.Reason == reason
	})
	return st
}

func (s *shop) awaitNote(b *box, text string) {
	s.t.Helper()
	s.eventually("the status page says "+text, func() bool { return strings.Contains(fmt.Sprint(b.Notes()), text) })
}

func (s *shop) wantTill(want string) {
	s.t.Helper()
	if got := s.till(); got != want {
		s.t.Fatalf("the till has %q, want %q", got, want)
	}
}

// restart is a power cut, after which server n leads and the site's clock is ahead by that much.
func (s *shop) restart(n int, ahead time.Duration) {
	for _, b := range s.boxes {
		b.stop()
		b.leads.Store(0)
	}
	s.clock.Store(int64(ahead))
	s.boxes[n].leads.Store(1)
	s.start(s.boxes[n], n)
}

func TestWaitsForItsWindow(t *testing.T) {
	s := openShop(t, 2)
	old := bundle("old", agenttest.ConfigMap("default", s.name, nil))
	s.hub.SetSchedule(laterWindow(), nil)
	first := s.hub.Push(t, s.name, nil, old, judged(s.name, "yes 1"))
	s.applied(first) // a new site does not wait

	second := s.hub.Push(t, s.name, nil, judged(s.name, "yes 2"))
	st := s.awaitWait("pos", wire.WaitWindow)
	if st.State != wire.StatePending || st.Bundle != first.Apps[1].Bundle || st.Wanted != second.Apps[0].Bundle ||
		st.Wait.Running != wire.StateHealthy || time.Until(st.Wait.Until).Round(time.Hour) != 3*time.Hour {
		t.Errorf("the hub knows %+v", st)
	}
	if seen := s.hub.First(s.name, "pos"); seen.State != wire.StatePending {
		t.Errorf("with the new generation the site reports %+v", seen)
	}
	if st := s.awaitWait("old", wire.WaitWindow); st.Wanted != "" || s.configMap("default", s.name) == nil {
		t.Errorf("the removal does not wait: %+v", st)
	}
	s.awaitNote(s.boxes[1], "app pos has a change that is not active yet: staged; waits for")
	if s.boxes[0].UpgradeGate(t.Context(), nil) == "" {
		t.Error("an upgrade need not wait for the window")
	}
	if why := s.boxes[0].UpgradeGate(t.Context(), map[string]string{agent.LabelApp: "pos"}); why != "" {
		t.Errorf("the upgrade of a site's first release %s", why)
	}
	if err := s.api.kube.CoreV1().ConfigMaps(s.name).Delete(t.Context(), "till", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.eventually("drift is corrected to the running release", func() bool { return s.till() == "yes 1" })

	s.clock.Store(int64(untilWindow)) // the site's clock alone
	s.awaitWait("pos", wire.WaitClock)
	s.wantTill("yes 1")

	s.setClocks(untilWindow)
	s.applied(second)
	s.wantTill("yes 2")
	s.eventually("the app is removed", func() bool { return s.configMap("default", s.name) == nil })
}

func TestActivatesWithoutTheHub(t *testing.T) {
	s := openShop(t, 2)
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes 1")))
	schedule := laterWindow()
	schedule.ApprovalSeconds = 12 * 3600
	s.hub.SetSchedule(schedule, map[string]wire.Activation{"pos": wire.ActivateQueued})
	s.hub.Push(t, s.name, nil, judged(s.name, "yes 2"))
	s.awaitWait("pos", wire.WaitWindow)
	s.hub.Stop()

	s.restart(1, untilWindow-24*time.Hour) // a flat battery, and by chance the hour of the window
	s.awaitNote(s.boxes[1], "clock shows a time before")
	s.wantTill("yes 1")

	s.restart(0, untilWindow+24*time.Hour)
	s.awaitNote(s.boxes[0], "the approval has expired")
	s.wantTill("yes 1")

	s.restart(1, untilWindow)
	s.eventually("the release is activated", func() bool { return s.till() == "yes 2" })
}

func TestMarksOfTheHub(t *testing.T) {
	s := openShop(t, 1)
	push := func(mark wire.Activation, schedule *wire.Schedule, version string) wire.Desired {
		s.hub.SetSchedule(schedule, map[string]wire.Activation{"pos": mark})
		return s.hub.Push(t, s.name, nil, judged(s.name, version))
	}
	first := push(wire.ActivateInWindow, nil, "yes 1")
	s.applied(first)
	push(wire.ActivateQueued, nil, "yes 2")
	s.awaitWait("pos", wire.WaitQueued)
	<-time.After(3 * time.Second) // longer than a site waits for an answer of the hub
	push(wire.ActivateWithheld, nil, "yes 2")
	s.awaitWait("pos", wire.WaitWithheld)
	s.wantTill("yes 1")
	s.applied(push(wire.ActivateInWindow, laterWindow(), "yes 1")) // taken back

	// An override activates at once, and the rollback of what it brings does not wait either.
	frozen := &wire.Schedule{Windows: []wire.Window{{Name: "christmas", Freeze: true}}}
	push(wire.ActivateInWindow, frozen, "no")
	s.awaitWait("pos", wire.WaitFreeze)
	push(wire.ActivateNow, frozen, "no")
	s.await("pos", wire.StateRolledBack)
	s.wantTill("yes 1")
	s.applied(push(wire.ActivateInWindow, frozen, "yes 1")) // changes nothing that runs
}

func TestHoldAndResume(t *testing.T) {
	s := openShop(t, 2)
	kv := agent.NewKV(s.api.etcd, s.prefix)
	setHold := func(hold *wire.Hold) {
		t.Helper()
		if err := agent.SetHold(t.Context(), kv, hold); err != nil {
			t.Fatal(err)
		}
	}
	if err := agent.SetHold(t.Context(), agent.NewKV(s.api.etcd, "/no-hub"), &wire.Hold{Reason: "x"}); err == nil {
		t.Error("a site without a hub takes a hold that nothing reads")
	}
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes 1")))
	setHold(&wire.Hold{Reason: "stocktaking"})
	s.eventually("the hub knows the hold", func() bool { h := s.hub.Hold(s.name); return h != nil && h.Reason == "stocktaking" })
	s.awaitNote(s.boxes[1], "changes are on hold until somebody resumes: stocktaking")
	second := s.hub.Push(t, s.name, nil, judged(s.name, "yes 2"))
	s.awaitWait("pos", wire.WaitHold)
	s.wantTill("yes 1")
	setHold(nil)
	s.applied(second)
	s.eventually("the hub knows that the hold has ended", func() bool { return s.hub.Hold(s.name) == nil })

	setHold(&wire.Hold{Reason: "rush hour", Until: time.Now().Add(time.Hour).UTC()})
	third := s.hub.Push(t, s.name, nil, judged(s.name, "yes 3"))
	s.awaitWait("pos", wire.WaitHold)
	s.setClocks(2 * time.Hour)
	s.applied(third)
}

// Secrets that the hub sends only after the window has closed must not start the release then.
func TestLateSecretsWaitForTheNextWindow(t *testing.T) {
	s := openShop(t, 1)
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes 1")))
	s.hub.SetSchedule(laterWindow(), nil)
	s.setClocks(untilWindow)
	s.hub.Shut(true)
	next := judged(s.name, "yes 2")
	next.Objects = append(next.Objects, s.hide("apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: "+s.name+"}\nstringData: {password: x}\n", ""))
	d := s.hub.Push(t, s.name, nil, next)
	if st := s.awaitWait("pos", wire.WaitStaging); !strings.Contains(st.Text, "sent no secrets") {
		t.Errorf("the site says: %s", st.Text)
	}
	s.setClocks(2 * untilWindow)
	s.hub.Shut(false)
	if err := s.hub.Listener.Poke(t.Context(), s.name, d.Generation); err != nil {
		t.Fatal(err)
	}
	s.awaitWait("pos", wire.WaitWindow)
	s.wantTill("yes 1")
}
