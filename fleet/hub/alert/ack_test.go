package alert_test

import (
	"errors"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

var (
	everywhere = alert.Filter{}
	onlySouth  = alert.Filter{Sites: func(set map[string]string) bool { return set["region"] == "south" }}
)

func (w *world) acknowledge(by string, sees, operates alert.Filter) error {
	_, err := w.state.Acknowledge(w.state.Groups[0].ID, sees, operates, alertapi.Acknowledgement{By: by, At: w.now, Reason: "on my way"}, 1)
	return err
}

// wantAcknowledged checks the only alert. by is empty for an unacknowledged one.
func (w *world) wantAcknowledged(step string, sees alert.Filter, by string) {
	w.t.Helper()
	views, got := w.state.Views(sees, 1), ""
	if len(views) != 1 {
		w.t.Fatalf("%s: %+v", step, views)
	}
	if ack := views[0].Acknowledged; ack != nil {
		got = ack.By
	}
	if got != by {
		w.t.Errorf("%s: acknowledged by %q, want %q", step, got, by)
	}
}

func TestAnAcknowledgementCoversOnlyTheUsersSites(t *testing.T) {
	w := newWorld(t, 5)
	for site := range 4 {
		w.setNode(site, 0, false)
	}
	w.run(30 * time.Second)
	if err := w.acknowledge("south", everywhere, onlySouth); !errors.Is(err, alert.ErrNotAllowed) {
		t.Errorf("an operator of some of the sites: %v", err)
	}
	if err := w.acknowledge("other", alert.Filter{Site: "store-4"}, everywhere); !errors.Is(err, alert.ErrNotFiring) {
		t.Errorf("a user who sees none of the sites: %v", err)
	}
	if err := w.acknowledge("south", onlySouth, onlySouth); err != nil {
		t.Fatal(err)
	}
	w.wantAcknowledged("in the south", onlySouth, "south")
	w.wantAcknowledged("in the whole fleet", everywhere, "")

	if err := w.acknowledge("admin", everywhere, everywhere); err != nil || len(w.state.Groups[0].Acks) != 1 {
		t.Fatalf("%v, with the acknowledgements %+v", err, w.state.Groups[0].Acks)
	}
	w.state = reloaded(t, w.state)
	w.pass()
	w.wantAcknowledged("after a restart", everywhere, "admin")
	w.setNode(4, 0, false)
	w.run(30 * time.Second)
	w.wantAcknowledged("after another site has joined", everywhere, "")
}

func TestAnAcknowledgementEnds(t *testing.T) {
	w := newWorld(t, 1)
	node := &w.sites[0].Status.Nodes[0]
	for _, step := range []struct {
		name    string
		percent []int // of the disk
		by      string
	}{
		{"the first warning", []int{91}, ""},
		{"a little fuller", []int{92}, "admin"},
		{"critical", []int{96}, ""},
		{"resolved, and back", []int{50, 96}, ""},
	} {
		for _, node.DiskPercent = range step.percent {
			w.run(7 * time.Minute)
		}
		w.wantAcknowledged(step.name, everywhere, step.by)
		if err := w.acknowledge("admin", everywhere, everywhere); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAnUnchangedAlertCostsNoWrite(t *testing.T) {
	w := newWorld(t, 2)
	w.setNode(0, 0, false)
	w.run(time.Minute)
	revision := w.state.Revision()
	if w.state.Step(w.find(), w.now.Add(time.Second)) || w.state.Revision() != revision {
		t.Error("a pass without news has changed the state")
	}
	w.sites[0].Labels = map[string]string{"region": "north"}
	if w.state.Step(w.find(), w.now.Add(2*time.Second)) || w.state.Revision() == revision {
		t.Error("new labels must change the readers' counts, and nothing that is stored")
	}
}

func TestAHaltIsOneAlertThatCountsTheReadersSites(t *testing.T) {
	w := newWorld(t, 2)
	named := func(name string) (*api.Site, bool) {
		for _, site := range w.sites {
			if site.Name == name {
				return site.Site, true
			}
		}
		return nil, false
	}
	found := alert.AppendHalt(nil, alert.Halt{Type: alertapi.RunHalted, Name: "recount", Failed: []alert.Failure{{Site: "store-0"}, {Site: "store-1"}}}, named)
	found = alert.AppendHalt(found, alert.Halt{Type: alertapi.HostUpdateHalted, Name: "patches", Failed: []alert.Failure{{Site: "deleted"}}}, named)
	found[2].Cause = "east/patches" // as a parent has it
	w.state.Step(found, w.now)
	w.state.Step(found, w.now.Add(time.Second))

	paths := map[string]string{}
	for _, v := range w.state.Views(everywhere, 1) {
		paths[v.Summary] = v.Path
	}
	if len(paths) != 2 || paths["run recount has halted after failing at 2 sites"] != "/ui/runs/recount" ||
		paths["host update patches in region east has halted"] != "/ui/regions/east" {
		t.Errorf("the alerts: %v", paths)
	}
	if views := w.state.Views(onlySouth, 1); len(views) != 1 || views[0].Summary != "run recount has halted after failing at 1 site" {
		t.Errorf("in the south: %+v", views)
	}
	if w.state.Step(nil, w.now.Add(2*time.Second)); len(w.state.Groups) != 0 {
		t.Error("a resumed run still has its alert")
	}
}
