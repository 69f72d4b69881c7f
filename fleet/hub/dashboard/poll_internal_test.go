package dashboard

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPoll(t *testing.T) {
	fleet := NewFleet(nil)
	d := &Dashboard{cfg: Config{Fleet: fleet}}
	viewer := &Viewer{Scope: "south", Sees: func(labels map[string]string) bool { return labels["region"] == "south" }}
	last := struct{ Position, Scope string }{Position: fleet.epoch + ".0"}
	for _, step := range []struct {
		name          string
		change        func()
		want, without string
	}{
		{"the first poll", func() {}, `"board":`, `"again"`},
		{"no change", func() {}, `"position":`, `"board":`},
		{"a site out of scope", func() { fleet.Put(Site{Name: "shop-oslo"}) }, `"position":`, "shop-oslo"},
		{"a site in scope", func() { fleet.Put(Site{Name: "shop-roma", Labels: map[string]string{"region": "south"}}) }, "shop-roma", "shop-oslo"},
		{"no change again", func() {}, `"position":`, "shop-roma"},
		{"other grants", func() { viewer = &Viewer{Scope: "all"} }, `"again":true`, "shop-roma"},
		{"a position that is not valid", func() { last.Position = fleet.epoch + ".x" }, `"again":true`, "shop-roma"},
		{"another hub", func() { d.cfg.Fleet = NewFleet(nil) }, `"again":true`, "shop-roma"},
	} {
		step.change()
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/ui/events?after="+last.Position+"&poll="+last.Scope, nil)
		d.events(w, viewing{Request: r, viewer: viewer})
		body := w.Body.String()
		if err := json.Unmarshal([]byte(body), &last); err != nil || !strings.Contains(body, step.want) || strings.Contains(body, step.without) {
			t.Fatalf("%s: got %s (%v), want %s without %s", step.name, body, err, step.want, step.without)
		}
	}
}
