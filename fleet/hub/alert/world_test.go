package alert_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

// world is a fleet, a hub and one receiver, on a clock of its own.
type world struct {
	t            testing.TB
	now, started time.Time
	step         time.Duration
	sites        []alert.Site
	hub          alert.Hub

	state  *alert.State
	filter alert.Filter
	outbox *alert.Outbox
	down   bool // the receiver
	got    []alert.Message
	found  []alert.Finding
}

// newWorld has healthy sites of three nodes. The even ones are in region south.
func newWorld(t testing.TB, sites int) *world {
	w := &world{t: t, now: time.Date(2027, 1, 9, 3, 0, 0, 0, time.UTC), step: 2 * time.Second, state: &alert.State{}, outbox: &alert.Outbox{}}
	w.started = w.now.Add(-24 * time.Hour)
	for i := range sites {
		site := &api.Site{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("store-%d", i), Labels: map[string]string{"region": []string{"south", "north"}[i%2]}}}
		site.Status = api.SiteStatus{Phase: api.PhaseConnected, Since: &metav1.Time{Time: w.started}}
		for _, name := range []string{"n1", "n2", "n3"} {
			site.Status.Nodes = append(site.Status.Nodes, api.SiteNode{Name: name, Ready: true})
		}
		w.sites = append(w.sites, alert.Site{Site: site})
	}
	return w
}

func (w *world) setNode(site, node int, ready bool) {
	n := &w.sites[site].Status.Nodes[node]
	n.Ready, n.Since = ready, &metav1.Time{Time: w.now}
}

func (w *world) setPhase(site int, phase api.Phase) {
	st := &w.sites[site].Status
	st.Phase, st.Since, st.HubDisconnected = phase, &metav1.Time{Time: w.now}, false
}

func (w *world) failApp(site int, app, cause string) {
	status := wire.AppStatus{Name: app, State: wire.StateDegraded, Text: cause, Since: w.now}
	w.sites[site].FailingApps = append(w.sites[site].FailingApps, alert.FailingApp{AppStatus: status, Cause: cause})
}

func (w *world) find() []alert.Finding {
	w.found = make([]alert.Finding, 0, len(w.found)) // as in the hub
	for _, site := range w.sites {
		w.found = alert.AppendSite(w.found, site, w.started, w.now)
	}
	return alert.AppendHub(w.found, w.hub, w.now)
}

func (w *world) pass() {
	w.now = w.now.Add(w.step)
	w.state.Step(w.find(), w.now)
	w.outbox.Plan("receiver", w.state.Views(w.filter, alert.MessageProblems), w.now)
	if !w.down {
		w.got = append(w.got, w.outbox.Queue...)
		w.outbox.Delivered(len(w.outbox.Queue), w.now)
	}
}

func (w *world) run(d time.Duration) {
	for until := w.now.Add(d); w.now.Before(until); {
		w.pass()
	}
}

// restart keeps only what the hub stores, and disconnects the sites as a hub does when it stops.
func (w *world) restart(downFor time.Duration) {
	w.state, w.outbox = reloaded(w.t, w.state), reloaded(w.t, w.outbox)
	for i, site := range w.sites {
		if site.Status.Phase == api.PhaseConnected {
			w.setPhase(i, api.PhaseAway)
			site.Status.HubDisconnected = true
		}
	}
	w.now = w.now.Add(downFor)
	w.started = w.now
}

func reloaded[T any](t testing.TB, v *T) *T {
	out := new(T)
	data, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(data, out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// expect takes the messages that have arrived, and compares them as "EVENT SEVERITY SUMMARY".
func (w *world) expect(want ...string) []alert.Message {
	w.t.Helper()
	var got []string
	for _, m := range w.got {
		got = append(got, m.Event+" "+m.View.Severity+" "+m.View.Summary)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("messages:\n got %q\nwant %q", got, want)
	}
	messages := w.got
	w.got = nil
	return messages
}
